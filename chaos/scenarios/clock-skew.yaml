name: clock-skew
about: >-
  One node's wall clock is minutes ahead and another's is minutes behind. One clock used for timeouts runs 10% fast.
  Results must stay correct, because the log determines the order of writes.
seconds: 30
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: clock
    name: ahead
    victim: leader of partition 3
    offset_ms: 180000
    drift_ppm: 100000
    at: 3
    for: 18
  - fault: clock
    victim: other than ahead
    offset_ms: -240000
    at: 5
    for: 12
  - fault: kill
    victim: same as ahead
    at: 12
    for: 3
expect:
  write_gap_ms: {max: 4000}
  eventual_gap_ms: {max: 2000}
