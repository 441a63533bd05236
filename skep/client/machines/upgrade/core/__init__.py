"""The decisions of an upgrade: obstacles, the order of nodes, and when a node is back."""
