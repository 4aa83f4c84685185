name: random-mix
about: >-
  Random faults are injected for one minute, sometimes two at once: kills, pauses, cut links, slow links, slow disks and
  stalls. The seed determines the sequence.
seconds: 60
workload:
  registers: {}
  counters: {}
  sets: {}
  bank: {}
  eventual: {}
  probes: {}
faults:
  - fault: mix
    at: 3
    every: 5..9
    for: 1..4
    times: 6
    of:
      - {fault: kill, victim: any node}
      - {fault: kill, victim: any az}
      - {fault: pause, victim: any node}
      - {fault: isolate, victim: any node}
      - {fault: isolate, victim: any az, direction: out}
      - {fault: cut, victim: leader of partition 2, to: follower of partition 2}
      - {fault: cut, victim: any router, to: any leader}
      - {fault: reset, victim: any node}
      - {fault: delay, victim: any node, ms: 20..120, jitter_ms: 40}
      - {fault: loss, victim: any az, percent: 4..10}
      - {fault: slow-disk, victim: any node, ms: 50..300}
      - {fault: fail-sync, victim: any node}
      - {fault: full-disk, victim: any node}
      - {fault: stop, victim: any node}
      - {fault: clock, victim: any node, offset_ms: 3600000}
      - {fault: stall, victim: any node, ms: 200..1500}
  - fault: kill
    victim: any router
    at: 20
    for: 2..4
    every: 12..15
    times: 2
expect:
  converged_s: 60
