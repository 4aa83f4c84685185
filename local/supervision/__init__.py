"""Starts, watches and stops the processes of one cluster."""
