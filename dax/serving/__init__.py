"""The client port of a cache node: connections, authentication, discovery and cache hits."""
