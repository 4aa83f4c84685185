name: rolling-restart
about: >-
  The nodes are gracefully restarted one at a time while 64 clients send requests. Each node transfers leadership before
  it stops, so no request may fail.
seconds: 25
workload:
  registers: {clients: 24, keys_each: 4, think_ms: 5}
  counters: {clients: 8, think_ms: 5}
  sets: {clients: 16, think_ms: 5}
  bank: {clients: 10, think_ms: 5}
  eventual: {each: 2, think_ms: 5}
faults:
  - fault: rolling_restart
    at: 3
expect:
  failed_requests: 0
