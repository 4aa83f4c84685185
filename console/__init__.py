"""The admin port of a router, which serves metrics, the console and its API. See OVERVIEW.md."""
