"""The keeper: a watchdog that restores the host's network state when other programs change it."""
