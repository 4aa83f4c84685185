"""The transport between regions: calls with delay, pause and failover, over one gRPC stream for each remote router."""
