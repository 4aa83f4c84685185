"""The node's store: RocksDB, an in-memory equivalent for tests, and the layout of keys."""
