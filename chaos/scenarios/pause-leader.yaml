name: pause-leader
about: >-
  The leader of partition 3 is paused with SIGSTOP. Its connections stay open, and it resumes after a new leader has
  been elected.
seconds: 25
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: pause
    name: silent
    victim: leader of partition 3
    at: 3
    for: 5
    every: 11
    times: 2
expect:
  # Followers wait replication.election_timeout_min_ms (500) after the last heartbeat, which is sent every 100 ms.
  effects: {silent: {write_gap_ms: 300}}
  write_gap_ms: {max: 4000}
  eventual_gap_ms: {max: 2000}
