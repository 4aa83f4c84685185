# YCSB core workload B.
name: ycsb-b
about: Mostly reads with a few updates, like photo tagging.
keys: {distribution: zipfian}
operations: {read: 95, update: 5}
