name: lossy-network
about: >-
  All links of two nodes have packet loss and jitter, so frames are delayed as by TCP retransmissions. Requests become
  slower but must stay correct.
seconds: 30
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: slow_link
    name: leader
    victim: leader of partition 3
    latency_ms: 5..20
    jitter_ms: 20..40
    loss_percent: 1..3
    at: 3
    for: 20
  - fault: slow_link
    victim: follower of partition 3
    loss_percent: 1..2
    jitter_ms: 10
    at: 5
    for: 15
expect:
  # A write crosses a slow link four times: router to leader, leader to follower, and both responses.
  effects: {leader: {write_p99_ms: 20}}
  write_gap_ms: {max: 6000}
