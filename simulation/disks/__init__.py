"""Disks that are lost, emptied or forgetful, and what decision 0012 promises about them."""
