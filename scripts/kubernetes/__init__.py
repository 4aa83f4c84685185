"""The scripts behind `make test-kubernetes`."""
