name: isolate-leader
about: >-
  The leader of partition 3 is isolated but keeps running: first from all other processes, then only from the other
  nodes, so that routers can still reach it. It must not serve stale strong reads, and the new leader must serve its
  clients.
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
    name: alone
    victim: leader of partition 3
    at: 3
    for: 5
  # Routers can still reach the isolated leader here, which gives it the chance to return stale data.
  - fault: isolate
    name: asked
    victim: leader of partition 3
    only: nodes
    at: 15
    for: 5
expect:
  # Followers wait replication.election_timeout_min_ms (500) after the last heartbeat, which is sent every 100 ms.
  effects: {alone: {write_gap_ms: 300}, asked: {write_gap_ms: 300}}
  write_gap_ms: {max: 4000}
  eventual_gap_ms: {max: 2000}
