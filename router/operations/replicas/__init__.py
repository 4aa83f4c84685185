"""Pure rules that UpdateTable and DescribeTable apply to the replicas of global tables."""
