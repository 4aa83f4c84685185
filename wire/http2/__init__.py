"""gRPC over HTTP/2 on the event loop, without threads. It carries the long-lived streams between processes."""
