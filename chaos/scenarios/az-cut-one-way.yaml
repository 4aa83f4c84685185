name: az-cut-one-way
about: >-
  An AZ is cut off in one direction: first its outgoing traffic is dropped, then its incoming traffic. Its leaders must
  be replaced, and no acknowledged write may be lost.
seconds: 30
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: isolate
    victim: az of leader of partition 3
    direction: out
    at: 3
    for: 7
  - fault: isolate
    victim: az of leader of partition 1
    direction: in
    at: 18
    for: 7
expect:
  write_gap_ms: {max: 6000}
  eventual_gap_ms: {max: 3000}
