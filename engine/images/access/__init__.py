"""Limit image operations to the scopes of a user or a task."""
