"""The messages that processes exchange, and their gRPC, HTTP and TLS transports. See OVERVIEW.md."""
