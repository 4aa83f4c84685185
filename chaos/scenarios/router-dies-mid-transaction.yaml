name: router-dies-mid-transaction
about: >-
  Routers are repeatedly killed while they coordinate transfers. Leaders finish the abandoned transactions, and clients
  retry through another router with the same token. Each transfer must be applied only once.
seconds: 32
workload:
  transfers: {clients: 12, think_ms: 5}
  probes: {}
faults:
  - {fault: kill, victim: any router, at: 3, for: 2, every: 3..4, times: 6, when_settled: true}
expect:
  recovered_transactions: 1
  locked_ms: {max: 2000}
