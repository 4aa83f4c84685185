# YCSB core workload C.
name: ycsb-c
about: Only reads, like a user profile cache.
keys: {distribution: zipfian}
operations: {read: 100}
