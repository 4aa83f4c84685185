name: az-lost-during-deploy
about: >-
  An AZ fails during a rolling restart of all processes. The deployment continues regardless, so a majority may be
  briefly unavailable. No acknowledged write may be lost.
seconds: 50
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: rolling_restart
    of: all
    at: 3
  - fault: kill
    victim: az-c
    at: 6
    for: 10
expect:
  converged_s: 60
