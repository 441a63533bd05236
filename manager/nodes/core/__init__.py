"""Validation of nodes' specs, and changes of roles, free of I/O."""
