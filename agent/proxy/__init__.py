"""Forward requests to the local manager, and through it to other nodes' tasks."""
