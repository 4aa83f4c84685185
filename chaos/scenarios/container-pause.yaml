name: container-pause
about: >-
  The container of partition 3's leader is paused twice under a light workload. Its connections stay open, and it
  resumes after a new leader has been elected.
seconds: 28
workload:
  # Light enough for three nodes and two routers on a small machine, so that the results reflect only the fault.
  registers: {clients: 4, think_ms: 50}
  counters: {clients: 1, think_ms: 50}
  sets: {clients: 2, think_ms: 50}
  bank: {clients: 1, think_ms: 50}
  eventual: {each: 1, think_ms: 50}
  probes: {writes: 4, reads: 2, eventual: 4}
faults:
  - fault: pause
    victim: leader of partition 3
    at: 3
    for: 5
    every: 13
    times: 2
expect:
  write_gap_ms: {max: 8000}
  eventual_gap_ms: {max: 8000}
