"""Pure logic for probing the network paths to other nodes, without I/O."""
