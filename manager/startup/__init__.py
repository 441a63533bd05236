"""Start of a manager: options, state directory, bootstrap, join and autolock."""
