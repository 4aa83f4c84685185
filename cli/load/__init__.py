"""`trizone load`."""
