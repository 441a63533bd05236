"""Pure logic for a node's cluster volumes, without I/O."""
