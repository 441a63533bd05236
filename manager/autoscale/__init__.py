"""Autoscaling: set the replica count of a service from its load."""
