"""A node's side of WireGuard between the nodes: the interface, its keys, and its peers."""
