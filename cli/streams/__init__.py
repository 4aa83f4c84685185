"""`trizone stream`."""
