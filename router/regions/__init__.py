"""Calls between regions, with delay, pause and failover, over one gRPC stream per remote router."""
