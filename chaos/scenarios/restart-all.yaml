name: restart-all
about: >-
  A simulated power outage kills all processes at once under load, and they are then restarted. No acknowledged write
  may be lost.
seconds: 30
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: restart_all
    name: dark
    at: 4
    every: 14
    times: 2
expect:
  converged_s: 60
  # No request succeeds until the nodes have restarted and elected leaders.
  effects: {dark: {write_gap_ms: 500}}
