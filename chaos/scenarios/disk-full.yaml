name: disk-full
about: >-
  The leader of partition 3 runs out of disk space, enforced by an operating system limit on file size. It must exit
  with status 1, and is restarted when space is available again.
seconds: 35
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: disk_full
    name: full
    victim: leader of partition 3
    at: 3
    for: 15
expect:
  node_exits: {full: 1}
  write_gap_ms: {max: 6000}
  eventual_gap_ms: {max: 3000}
