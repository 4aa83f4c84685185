"""The history of consumed capacity and hot keys, and the token buckets that all routers share."""
