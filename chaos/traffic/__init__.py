"""The traffic that a user adds to a run: an application, or a workload of `trizone load`."""
