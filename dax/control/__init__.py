"""The management API of DAX (the `dax` client of boto3), which routers serve."""
