"""`trizone trigger`."""
