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
  # The links between nodes are twice as bad as those to the routers.
  - fault: delay
    name: leader
    victim: leader of partition 3
    only: nodes
    ms: 10..40
    jitter_ms: 40..80
    loss_percent: 2..6
    at: 3
    for: 20
  - fault: delay
    victim: same as leader
    only: routers
    ms: 5..20
    jitter_ms: 20..40
    loss_percent: 1..3
    at: 3
    for: 20
  - fault: delay
    name: follower
    victim: follower of partition 3
    only: nodes
    ms: 0
    jitter_ms: 20
    loss_percent: 2..4
    at: 5
    for: 15
  - {fault: delay, victim: same as follower, only: routers, ms: 0, jitter_ms: 10, loss_percent: 1..2, at: 5, for: 15}
expect:
  # A write crosses a slow link four times: router to leader, leader to follower, and both responses.
  effects: {leader: {write_p99_ms: 20}}
  write_gap_ms: {max: 6000}
