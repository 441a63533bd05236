"""Protocols for the dependencies of the agent's operations."""
