"""The node's swarm membership: init, join, leave and unlock, and a member's background tasks."""
