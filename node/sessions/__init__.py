"""The origins of operations: routers, the leaders of other partitions, and the node's own expiry."""
