name: corrupted-sst
about: >-
  An SST file is corrupted while its node is down. The node must detect the corruption, serve no data from the file and
  be rebuilt from its peers.
seconds: 40
# Memtables are small, so that SST files exist after a few seconds of writes.
settings:
  storage: {memtable_bytes: 1048576}
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: damage
    name: damaged
    victim: follower of partition 3
    file: sst
    at: 8
expect:
  rebuilt: [damaged]
  write_gap_ms: {max: 6000}
  eventual_gap_ms: {max: 3000}
