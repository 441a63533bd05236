"""Assignments, drains, autoscaling, one-off tasks, and changes of machines."""
