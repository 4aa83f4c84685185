"""Evaluates one write, or one page of a read, against stored data."""
