"""What all parts of a node build on: interfaces to the process, budgets of memory and disk, and counters."""
