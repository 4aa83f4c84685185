"""The workloads that can run on both simulated and real clusters. See OVERVIEW.md."""
