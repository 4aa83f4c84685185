name: lost-disk
about: >-
  The leader of partition 3 loses all its files and is rebuilt from its peers under load. It must not count towards a
  majority until it has recovered everything that it acknowledged.
seconds: 40
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: damage
    name: lost
    victim: leader of partition 3
    file: disk
    at: 8
expect:
  rebuilt: [lost]
  write_gap_ms: {max: 6000}
  eventual_gap_ms: {max: 3000}
