"""Pure checks of the daemon's configuration and of its machine."""
