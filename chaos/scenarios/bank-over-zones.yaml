name: bank-over-zones
about: >-
  Transactions transfer money between partitions whose leaders are in all three AZs. An AZ fails and recovers, and later
  a node is isolated. Every read of a whole bank must return the correct total.
seconds: 36
settings: {partitions: {leaders: spread}}
workload:
  transfers: {}
  probes: {}
faults:
  - {fault: kill, name: dead, victim: az of leader of partition 3, at: 4, for: 8}
  - {fault: isolate, victim: other than dead, at: 24, for: 6, when_settled: true}
expect:
  write_gap_ms: {max: 4000}
  locked_ms: {max: 3000}
