"""Convert a task to a container with its files, and hold the node's assignments."""
