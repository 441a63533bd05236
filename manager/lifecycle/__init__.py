"""Start and shutdown order of the manager process and of its components."""
