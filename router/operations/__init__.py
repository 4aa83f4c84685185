"""The core operations of the DynamoDB API. See OVERVIEW.md."""
