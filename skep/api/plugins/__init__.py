"""Docker's plugin protocol: find a plugin on this host, activate it, and call it."""
