"""What `trizone up` does: from options and a data directory to running clusters."""
