"""Core runs, the cheapest kind: storage nodes and their daemons under frequent faults, without routers."""
