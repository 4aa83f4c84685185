"""Secondary indexes on a node: the effects of writes, feeds between partitions, and backfills. See OVERVIEW.md."""
