"""The node as a process: configuration, startup, wiring, gRPC services and the event loop."""
