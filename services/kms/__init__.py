"""Key management: the built-in KMS, the client for an external KMS, and the data keys of tables."""
