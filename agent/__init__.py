"""The node's daemon: engine, API and swarm agent in one process."""
