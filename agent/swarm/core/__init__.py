"""Pure decisions about a node's membership, addresses and status."""
