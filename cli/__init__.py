"""The `trizone` command and all of its subcommands. See OVERVIEW.md."""
