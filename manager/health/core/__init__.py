"""Pure decisions about the health of nodes and of the paths between them."""
