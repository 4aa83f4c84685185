# YCSB core workload F.
name: ycsb-f
about: Half reads and half read-modify-writes, like a user database.
keys: {distribution: zipfian}
operations: {read: 50, read_modify_write: 50}
