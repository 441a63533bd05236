"""Health logic for nodes and the network paths between them, without I/O."""
