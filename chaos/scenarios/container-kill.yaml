name: container-kill
about: >-
  The leader of partition 3 is killed and restarted twice. The workload is light enough for containers on a small
  machine.
seconds: 25
workload:
  # Light enough for three nodes and two routers on a small machine, so that the results reflect only the fault.
  registers: {clients: 4, think_ms: 50}
  counters: {clients: 1, think_ms: 50}
  sets: {clients: 2, think_ms: 50}
  bank: {clients: 1, think_ms: 50}
  eventual: {each: 1, think_ms: 50}
  probes: {writes: 4, reads: 2, eventual: 4}
faults:
  - fault: kill
    victim: leader of partition 3
    at: 3
    for: 4
    every: 12
    times: 2
expect:
  write_gap_ms: {max: 8000}
  eventual_gap_ms: {max: 8000}
