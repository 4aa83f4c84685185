"""Partition splits in a simulated cluster: the operator who requests them, delayed reports, and invariant checks."""
