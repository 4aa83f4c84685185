name: cut-one-link
about: >-
  The link between the leader of partition 3 and one follower is cut in both directions. The leader still has a majority
  with the third node, so there must be no elections and no failed requests. Transactions, global indexes and table
  changes must continue too.
seconds: 22
settings: {partitions: {leaders: spread}}
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  transfers: {banks: 2, clients: 3}
  tables: {}
  eventual: {}
  probes: {}
faults:
  - fault: cut
    victim: leader of partition 3
    to: follower of partition 3
    at: 3
    for: 15
expect:
  elections: 0
  failed_requests: 0
  locked_ms: {max: 3000}
  write_gap_ms: {max: 3000}
  eventual_gap_ms: {max: 3000}
