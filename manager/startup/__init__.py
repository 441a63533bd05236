"""Manager startup: options, state directory, bootstrap, join and autolock."""
