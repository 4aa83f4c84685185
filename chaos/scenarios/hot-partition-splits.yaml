name: hot-partition-splits
about: >-
  One encrypted table has indexes, a stream, a function, point-in-time recovery, time to live, transactions and a
  replica. A hot partition is throttled until it splits, and another is split by command, while leaders and workers are
  killed. Each feature is checked, and the throttling must end.
seconds: 35
settings:
  partitions: {count: 3, count_max: 5}
  security: {encryption: all}
  # Each partition is one key range, which the hot writes of 100 units per second exceed.
  capacity: {throttling: true, key_range_write_units: 78, on_demand_write_units: 234, save_interval_ms: 1000}
  splits: {sustained_ms: 10000, rest_ms: 1000}
  archive: {ship_interval_ms: 1000, base_interval_ms: 20000}
  background: {ttl_sweep_interval_ms: 1000}
  regions: {horizon_interval_ms: 2000}
workload:
  hot: {partition: 1, writes: 20, item_bytes: 4500}
  everything: {think_ms: 200}
  regions: {clients: 1, think_ms: 200, delay_ms: 50}
  transfers: {banks: 2, clients: 2, think_ms: 200}
  backups: {every_ms: 12000}
  probes: {keys_each: 3, writes: 1.5, reads: 0.5, eventual: 0.5}
faults:
  - {fault: kill, victim: leader of partition 1, at: 1..2, for: 2}
  - {fault: split, partition: 2, at: 6}
  - {fault: kill, victim: leader of partition 2, at: 6.02..6.2, for: 2}
  # Waits for the hot partition to split.
  - {fault: kill, victim: leader of partition 5, at: 14, for: 2}
  - {fault: kill_workers, at: 20..22}
  - {fault: kill, victim: leader of the catalog, at: 26..28, for: 2}
expect:
  # After a kill, the requests that have waited arrive at once.
  throttled_percent_after_split: 2
