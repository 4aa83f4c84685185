name: disconnect-az
about: >-
  The AZ of partition 3's leader is disconnected from the network twice (containers only). The isolated leader must step
  down, and the other two AZs must keep serving.
seconds: 40
workload:
  # Light enough for three nodes and two routers on a small machine, so that the results reflect only the fault.
  registers: {clients: 4, think_ms: 50}
  counters: {clients: 1, think_ms: 50}
  sets: {clients: 2, think_ms: 50}
  bank: {clients: 1, think_ms: 50}
  eventual: {each: 1, think_ms: 50}
  probes: {writes: 4, reads: 2, eventual: 4}
faults:
  - fault: disconnect
    victim: az of leader of partition 3
    at: 3
    for: 8
    every: 18
    times: 2
expect:
  eventual_gap_ms: {max: 8000}
