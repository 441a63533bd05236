"""HTTP routes that the agent adds to the engine's: swarm, networks, metrics, manager proxy."""
