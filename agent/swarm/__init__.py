"""The node's swarm membership: init, join, leave and unlock, and the loops of a member."""
