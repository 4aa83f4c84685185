"""DynamoDB's data model, request validation and errors. See OVERVIEW.md."""
