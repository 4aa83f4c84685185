"""Faults that lose, empty or roll back disks, and checks of what docs/decisions/0012 guarantees after them."""
