"""Pure logic of the node's HTTP gateway, without I/O."""
