"""Checks that requests and background jobs make progress without the help of a restart."""
