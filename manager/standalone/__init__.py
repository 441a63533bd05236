"""Standalone mode: a manager that runs without an agent, for example on Kubernetes."""
