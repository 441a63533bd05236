"""Pure logic for managed plugins, without I/O."""
