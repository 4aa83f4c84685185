"""The cluster's settings, hash ring, replica placement and catalog. See OVERVIEW.md."""
