"""Tables and items that a cluster starts with: `--seed PATH`. See OVERVIEW.md."""
