"""Addresses, the hash ring and the small definitions that nodes, routers and services share."""
