"""What all of local/ builds on: errors, hints, signals, operating system processes and text tables."""
