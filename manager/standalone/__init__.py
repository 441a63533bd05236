"""Standalone mode: a manager without an agent does the agent's duties for its own node."""
