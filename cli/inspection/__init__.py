"""`trizone inspect` and `trizone doctor`. See OVERVIEW.md."""
