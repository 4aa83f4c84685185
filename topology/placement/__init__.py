"""Which nodes hold which partitions, and how moves and splits change that."""
