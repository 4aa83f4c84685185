"""The entry point of the container that runs a whole cluster in place of amazon/dynamodb-local."""
