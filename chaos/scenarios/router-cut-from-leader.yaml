name: router-cut-from-leader
about: >-
  One router cannot reach the leader of partition 3. All other links work, so there must be no elections. The router
  takes a detour through another node, so no request may fail.
seconds: 22
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: cut
    victim: any router
    to: leader of partition 3
    at: 3
    for: 10
expect:
  elections: 0
  failed_requests: 0
  write_gap_ms: {max: 3000}
  eventual_gap_ms: {max: 3000}
