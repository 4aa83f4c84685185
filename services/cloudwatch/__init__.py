"""CloudWatch metrics and contributor insights."""
