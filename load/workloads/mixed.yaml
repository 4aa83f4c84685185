# A typical DynamoDB application, without transactions.
name: mixed
about: Reads, queries, inserts, batches and updates. Some updates use optimistic locking.
items_per_partition: 20
consistent: 0.2
keys: {distribution: zipfian}
fields: {count: 5, bytes: 60}
operations:
  read: 40
  query: 15
  update: 15
  conditional_update: 12
  insert: 8
  batch_get: 6
  batch_write: 4
query_items: 20
