"""Build scripts and generators; not part of the wheel. See OVERVIEW.md."""
