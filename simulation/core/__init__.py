"""The cheap kind of run: nodes and their daemons under dense faults, without routers."""
