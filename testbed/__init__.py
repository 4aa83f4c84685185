"""The tools that test a cluster: load generator, harness, history checkers and reports. See OVERVIEW.md."""
