"""The storage node, which hosts the replicas of many partitions. See OVERVIEW.md."""
