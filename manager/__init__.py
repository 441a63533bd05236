"""The manager: the replicated cluster state, and the control loops that act on it."""
