"""The programs that manage a cluster through the Kubernetes API: the rollout controller and the chart's hooks."""
