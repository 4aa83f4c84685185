"""`trizone chaos`."""
