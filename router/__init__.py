"""The data path of a router: accepts DynamoDB requests and forwards them to the nodes. See OVERVIEW.md."""
