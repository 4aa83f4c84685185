"""The control process behind the pytest plugin: it runs a temporary cluster, injects faults and resets the data."""
