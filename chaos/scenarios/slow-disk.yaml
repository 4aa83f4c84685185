name: slow-disk
about: >-
  Every disk sync on one node takes up to 250 ms longer. The partitions that it leads are slow until it has handed them
  over, and no request may fail.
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
  # For about two seconds, every write waits for a disk sync on the leader.
  effects: {slow: {write_p99_ms: 100}}
  failed_requests: 0
