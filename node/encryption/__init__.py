"""Encryption at rest for a node's store, and the node's part in encrypting tables."""
