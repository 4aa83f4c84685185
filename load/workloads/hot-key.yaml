# Each update costs 4 write units, so the hot item reaches the limit of its key range at 250 updates per second.
name: hot-key
about: Reads and updates, most of them of a single item, on an on-demand table with throttling on.
records: 500
keys: {distribution: hotkey, hot_operations: 0.8}
fields: {count: 4, bytes: 900}
table: {throttling: true}
operations: {read: 30, update: 70}
