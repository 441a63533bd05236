"""Pure logic for rootless mode, without I/O."""
