name: grow-and-shrink
about: >-
  The cluster grows from three nodes to six and shrinks back to three under load. Replicas and leaders move to the new
  nodes and back. No request may fail.
seconds: 30
workload:
  # Light enough for six nodes and their routers on a small machine.
  registers: {clients: 4, think_ms: 50}
  counters: {clients: 1, think_ms: 50}
  sets: {clients: 2, think_ms: 50}
  bank: {clients: 1, think_ms: 50}
  eventual: {each: 1, think_ms: 50}
  probes: {writes: 4, reads: 2, eventual: 4}
faults:
  - {fault: add_node, name: fourth, az: az-a, at: 3}
  - {fault: add_node, name: fifth, az: az-b, at: 5}
  - {fault: add_node, name: sixth, az: az-c, at: 7}
  # Waits until all three nodes have received their replicas.
  - {fault: remove_node, victim: same as fourth, at: 18, when_settled: true}
  - {fault: remove_node, victim: same as fifth, at: 20}
  - {fault: remove_node, victim: same as sixth, at: 22}
expect:
  failed_requests: 0
