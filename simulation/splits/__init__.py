"""Partition splits in a simulated cluster: who asks for them, what delays them, and what must hold across them."""
