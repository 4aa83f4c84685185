name: corrupted-journal
about: >-
  The middle of a node's write-ahead log is corrupted while the node is down. The node has lost entries that it
  acknowledged, so it must be rebuilt instead of voting with an incomplete log.
seconds: 40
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
    victim: leader of partition 3
    file: journal
    at: 8
expect:
  rebuilt: [damaged]
  write_gap_ms: {max: 6000}
  eventual_gap_ms: {max: 3000}
