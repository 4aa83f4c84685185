# YCSB core workload E. Its scans read the posts of one thread, so each scan is a Query that starts at a given item.
name: ycsb-e
about: Short range queries with a few inserts, like forum threads.
items_per_partition: 100
keys: {distribution: zipfian}
operations: {query: 95, insert: 5}
query_items: 100
