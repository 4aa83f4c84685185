# YCSB core workload D.
name: ycsb-d
about: Inserts, and reads that favor the newest items, like status updates.
keys: {distribution: latest}
operations: {read: 95, insert: 5}
