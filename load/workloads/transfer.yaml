# Bank transfers. The report shows how the cancellation rate grows as transfers concentrate on fewer accounts.
name: transfer
about: Transactions that transfer money between two accounts or read two balances. A few hot accounts get most of them.
keys:
  distribution: hotspot
  hot_operations: 0.9
  hot_items_steps: [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1]
fields: {count: 1, bytes: 60}
operations: {transfer: 80, transact_get: 20}
