"""Pure logic of the keeper (the network state watchdog), without I/O."""
