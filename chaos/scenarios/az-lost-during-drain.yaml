name: az-lost-during-drain
about: >-
  A node is drained onto the other node in its AZ. The whole AZ is killed while both are voters of one partition. The
  other two AZs must keep serving every partition, and the drain must finish when the AZ returns.
seconds: 26
settings:
  # A leader hands over before it leaves its group, so both voters stay long enough for the fault to hit them.
  partitions: {leaders: one_az}
workload:
  registers: {clients: 4, think_ms: 50}
  counters: {clients: 1, think_ms: 50}
  sets: {clients: 2, think_ms: 50}
  bank: {clients: 1, think_ms: 50}
  eventual: {each: 1, think_ms: 50}
  probes: {writes: 4, reads: 2, eventual: 4}
faults:
  - {fault: add_node, name: fourth, az: az-a, at: 1}
  # The new node has no replica of the catalog, so every move of its drain concerns a partition with clients.
  - {fault: remove_node, victim: same as fourth, at: 14, when_settled: true}
  - {fault: kill, victim: az of any new voter, at: 14.1, for: 8}
expect:
  write_gap_ms: {max: 4000}
  read_gap_ms: {max: 6000}
