"""One replica of one Raft group. Start reading at `replica`, which holds the other parts."""
