"""DAX: a cache cluster that AWS's DAX clients can use."""
