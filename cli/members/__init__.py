"""`trizone node` and `trizone router`: change the members of a running cluster."""
