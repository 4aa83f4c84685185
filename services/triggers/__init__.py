"""Functions and Kinesis destinations on streams: their operations and jobs."""
