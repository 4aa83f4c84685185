name: everything-at-once
about: >-
  One table has indexes, a stream, a function, point-in-time recovery, time to live, transactions and a replica. Nodes,
  workers and the other region are killed, the archive is unavailable, and every process restarts. Each feature is
  checked.
seconds: 60
settings:
  partitions: {count: 3}
  streams: {shard_ms: 10000}
  archive: {ship_interval_ms: 1000, base_interval_ms: 20000}
  background: {ttl_sweep_interval_ms: 1000}
  regions: {horizon_interval_ms: 2000}
workload:
  everything: {}
  regions: {clients: 1, think_ms: 100, delay_ms: 50}
  transfers: {banks: 2, clients: 3, think_ms: 50}
  backups: {every_ms: 12000}
  probes: {writes: 5, reads: 2, eventual: 2}
faults:
  - {fault: kill, victim: any leader, at: 3..5, for: 3}
  - {fault: kill_workers, at: 11..14}
  - {fault: kill_region, region: us-west-1, at: 20..22, for: 8}
  - {fault: archive_away, at: 26..28, for: 8}
  - {fault: pause, victim: any leader, at: 38..40, for: 2}
  - {fault: restart_all, name: dark, at: 48..50, when_settled: true}
expect:
  effects: {dark: {write_gap_ms: 500}}
