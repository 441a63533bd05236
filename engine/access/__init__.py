"""Access control on a node: authorize a restricted user's requests to the engine."""
