name: node-lost-for-good
about: >-
  A fourth node joins, and then the other node in its AZ is killed and never returns. The cluster must notice the loss
  and rebuild that node's replicas, including the catalog's, without help.
seconds: 12
settings:
  membership: {replace_after_ms: 4000}
workload:
  registers: {clients: 4, think_ms: 50}
  counters: {clients: 1, think_ms: 50}
  sets: {clients: 2, think_ms: 50}
  bank: {clients: 1, think_ms: 50}
  eventual: {each: 1, think_ms: 50}
  probes: {writes: 4, reads: 2, eventual: 4}
faults:
  - {fault: add_node, az: az-b, at: 1}
  - {fault: lose_node, victim: n2, at: 6, when_settled: true}
expect:
  write_gap_ms: {max: 8000}
  eventual_gap_ms: {max: 8000}
