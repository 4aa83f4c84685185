name: hung-reads
about: >-
  The disk reads of the leader of partition 3 hang, while its heartbeats continue. It must give up its leaderships
  within two seconds, and no request may fail.
seconds: 25
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: hang-reads
    name: hung
    victim: leader of partition 3
    at: 3
    for: 12
expect:
  write_gap_ms: {max: 2000}
  read_gap_ms: {max: 2000}
  eventual_gap_ms: {max: 2000}
  failed_requests: 0
