"""Carries traffic around a cut link: the relay for other processes, and the detours of partition messages."""
