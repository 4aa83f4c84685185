name: failover-silent-50
about: >-
  Measures failover with default settings by isolating a leader's AZ 50 times, without closing its connections. Reports
  how long writes stop in the partitions that it led, and whether eventually consistent reads stop.
seconds: 450
workload:
  registers: {clients: 3, think_ms: 100}
  eventual: {each: 1, think_ms: 50}
  probes: {writes: 25, reads: 0, eventual: 25}
faults:
  - fault: isolate
    victim: az of any leader
    at: 2
    for: 2
    every: 8
    times: 50
    when_settled: true
expect:
  write_gap_ms: {p99: 1000}
  eventual_gap_ms: {p99: 500}
