name: az-lost-and-back
about: >-
  An hour-long AZ outage, compressed into a minute. The AZ's node and router are killed while the other AZs keep
  serving. The AZ returns far behind, catches up under load and leads partitions again.
seconds: 60
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: kill
    name: lost
    victim: az of leader of partition 3
    at: 4
    for: 22
  - fault: kill
    victim: same as lost
    at: 45
    for: 3
expect:
  effects: {lost: {leads_again: true}}
  write_gap_ms: {max: 4000}
  read_gap_ms: {max: 6000}
  eventual_gap_ms: {max: 2000}
