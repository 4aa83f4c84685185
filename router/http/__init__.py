"""The router's HTTP/1.1 endpoint. See OVERVIEW.md."""
