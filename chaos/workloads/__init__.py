"""Client workloads whose results can be checked."""
