"""Access control on a node: the checks of a restricted user's requests to the engine."""
