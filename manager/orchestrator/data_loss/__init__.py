"""Warn before a task leaves the data of a volume without a home behind on its node."""
