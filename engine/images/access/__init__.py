"""Limit image operations to the access scopes (groups of stacks) of a user or a task."""
