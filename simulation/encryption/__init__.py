"""Encryption at rest in the simulation: key changes, and checks of the data that reaches the disks."""
