"""The router's side of transactions, which coordinates their partitions."""
