name: az-flapping-then-second-node
about: >-
  An AZ is repeatedly cut off and reconnected. Then a node in another AZ is killed and the first AZ is cut off again.
  Writes stop while two nodes are unavailable, but no acknowledged write may be lost.
seconds: 70
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: isolate
    name: flapping
    victim: az of leader of partition 3
    at: 3
    for: 2..3
    every: 6..7
    times: 4
  - fault: kill
    victim: other than flapping
    at: 34
    for: 12
  - fault: isolate
    name: both-away
    victim: same as flapping
    at: 38
    for: 4
expect:
  converged_s: 60
  effects:
    # Followers wait replication.election_timeout_min_ms (500) after the last heartbeat, which is sent every 100 ms.
    flapping: {write_gap_ms: 300}
    # Two of the three nodes are unavailable for 4 s.
    both-away: {write_gap_ms: 3000}
