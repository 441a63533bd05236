"""Platform-independent routing, security checks and messages for the dashboard servers. No I/O."""
