"""Docker's authorization plugins, which judge each request to a daemon, and its response."""
