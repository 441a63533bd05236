"""A manager's listeners, its TLS identity, and the status and metrics that it serves."""
