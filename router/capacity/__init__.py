"""Counts the capacity that requests consume, and throttles them."""
