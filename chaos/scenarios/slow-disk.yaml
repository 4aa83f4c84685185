name: slow-disk
about: >-
  Every disk sync on one node takes up to 250 ms longer. The partitions that it leads become slow, but there must be no
  elections.
seconds: 25
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: slow-disk
    name: slow
    victim: leader of partition 3
    ms: 100..250
    at: 3
    for: 12
expect:
  # Every write waits for a disk sync on the leader.
  effects: {slow: {write_p99_ms: 100}}
  elections: 0
  failed_requests: 0
