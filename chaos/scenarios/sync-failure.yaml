name: sync-failure
about: >-
  A disk sync fails on the leader of partition 3. The node must exit with status 1 instead of continuing, and is then
  restarted with a working disk.
seconds: 25
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: fail-sync
    name: failed
    victim: leader of partition 3
    at: 3
    for: 6
expect:
  node_exits: {failed: 1}
  write_gap_ms: {max: 6000}
  eventual_gap_ms: {max: 3000}
