"""Runs range reads in slices and disk reads in threads, and serves eventually consistent reads on any replica."""
