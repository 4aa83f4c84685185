"""A cluster's data directory: its layout, its lock and its record of the members."""
