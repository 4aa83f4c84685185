"""Clients that commands use to call the nodes, routers and cache nodes of a running cluster."""
