"""Every single fault against every activity (`make matrix`). See docs/internals/simulation.md."""
