"""The client-visible formats of DynamoDB Streams: names, iterators and records."""
