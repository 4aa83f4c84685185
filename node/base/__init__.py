"""The foundations of a node: interfaces to the process, memory and disk budgets, and counters."""
