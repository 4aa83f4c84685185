"""The job framework that all features share: job table, leases, worker loop and in-process client."""
