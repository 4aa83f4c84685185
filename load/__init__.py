"""The load tester behind `trizone load`. See OVERVIEW.md."""
