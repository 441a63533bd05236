"""Commands that set up, configure, upgrade, back up and restore a cluster."""
