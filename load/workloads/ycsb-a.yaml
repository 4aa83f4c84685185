# YCSB core workload A.
name: ycsb-a
about: Half reads and half updates, like a session store.
keys: {distribution: zipfian}
operations: {read: 50, update: 50}
