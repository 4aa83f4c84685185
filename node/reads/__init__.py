"""Runs range reads in slices, and serves eventually consistent reads on any replica."""
