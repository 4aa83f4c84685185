"""Global tables with MultiRegionConsistency STRONG: docs/decisions/0035_strong_regions.md."""
