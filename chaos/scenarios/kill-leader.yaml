name: kill-leader
about: The leader of partition 3 is killed and restarted three times. No acknowledged write may be lost.
seconds: 30
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: kill
    victim: leader of partition 3
    at: 3
    for: 3
    every: 8..9
    times: 3
expect:
  write_gap_ms: {max: 4000}
  eventual_gap_ms: {max: 2000}
