"""Application Auto Scaling for the capacity of tables and global indexes."""
