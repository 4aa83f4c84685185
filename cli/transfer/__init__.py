"""`trizone import` and `trizone export`: copy items between local files and a table."""
