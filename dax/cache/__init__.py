"""The caches of a node, and the protocol that keeps them coherent across nodes. Keys and values are opaque here."""
