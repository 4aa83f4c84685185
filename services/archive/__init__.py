"""What outlives a cluster: object stores, and the backups and recorded changes that lie in them."""
