name: backups-through-faults
about: >-
  Backups and point-in-time restores run during bank transfers, while workers and nodes are killed and the archive is
  unavailable. Every backup and restore must finish, and every restored bank must have the correct total.
seconds: 75
settings:
  # Copies are slow and archive maintenance is frequent, so that faults interrupt them.
  archive: {ship_interval_ms: 1000, base_interval_ms: 10000, check_interval_ms: 5000, copy_bytes_per_s: 2048}
workload:
  transfers: {}
  backups: {every_ms: 4000}
  probes: {writes: 5, reads: 2, eventual: 2}
faults:
  - {fault: kill, victim: any leader, at: 3..5, for: 3}
  - {fault: kill_workers, at: 11..14}
  - {fault: archive_away, at: 29..31, for: 12}
  - {fault: kill, victim: leader of the catalog, at: 33, for: 3}
  - {fault: kill_workers, at: 38}
  - {fault: restart_all, name: dark, at: 54..58, when_settled: true}
expect:
  effects: {dark: {write_gap_ms: 500}}
