"""The node as a process: configuration, start-up, wiring, gRPC services and the event loop."""
