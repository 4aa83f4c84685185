"""The rules of UpdateTable and DescribeTable for replicas of global tables. Pure."""
