"""The table of operations, principals, and the step that authorizes and records requests."""
