"""Object stores, and the formats of the backups and recorded changes that are stored in them."""
