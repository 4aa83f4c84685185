"""Turns the cluster.yaml that a user wrote into the settings that the processes run with."""
