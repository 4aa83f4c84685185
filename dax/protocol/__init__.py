"""The wire protocol of AWS's DAX clients, as pure functions between bytes and DynamoDB JSON. See OVERVIEW.md."""
