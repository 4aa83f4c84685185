"""The catalog's state machine, and the views of it that nodes and routers read."""
