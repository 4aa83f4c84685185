"""`trizone backup`."""
