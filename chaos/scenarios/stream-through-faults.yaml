name: stream-through-faults
about: >-
  A consumer reads a stream whose shards roll over while leaders are killed, a disk is lost and all processes restart.
  It must receive every change exactly once and in order.
seconds: 45
settings: {streams: {shard_ms: 5000}}
workload:
  streams: {}
  registers: {clients: 4}
  probes: {writes: 5, reads: 2, eventual: 2}
faults:
  - {fault: kill, victim: any leader, at: 2, for: 2, every: 6..7, times: 2, when_settled: true}
  - {fault: damage, name: lost, victim: leader of partition 3, file: disk, at: 17, when_settled: true}
  - {fault: restart_all, name: dark, at: 32, when_settled: true}
expect:
  rebuilt: [lost]
  effects: {dark: {write_gap_ms: 500}}
