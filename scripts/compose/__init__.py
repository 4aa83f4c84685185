"""The scripts behind `make up-compose`, `make test-compose` and `make engine`."""
