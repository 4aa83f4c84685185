name: region-lost-and-back
about: >-
  Three regions put and delete the same items in a global table. One region fails with unreplicated writes and returns
  far behind. The others must keep serving, all regions must converge, and no deleted item may reappear.
seconds: 40
settings:
  partitions: {count: 3}
  # Tombstones are removed as early as possible.
  regions: {horizon_interval_ms: 2000}
workload:
  regions: {names: [us-east-1, us-west-1, eu-west-1], delay_ms: 100}
  registers: {clients: 2, think_ms: 50}
  probes: {writes: 5, reads: 2, eventual: 2}
faults:
  - {fault: kill_region, region: us-west-1, at: 8..10, for: 15}
expect:
  write_gap_ms: {max: 2000}
  read_gap_ms: {max: 2000}
