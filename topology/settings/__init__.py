"""The schema of cluster.yaml, its defaults and its validation."""
