"""The traffic of rollouts over time, which the leader keeps in memory for graphs."""
