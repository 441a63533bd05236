"""The dispatcher: holds the agents' sessions, and sends them tasks and overlay networks."""
