"""Pure logic of the WireGuard interface, without I/O."""
