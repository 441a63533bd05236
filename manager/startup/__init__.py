"""Manager startup: options, bootstrap of a new or restored cluster, join and autolock."""
