"""The background tasks of a node, and the pure logic that drives them."""
