"""The standby processes, which serve DNS and watch the gateway while the daemon is down."""
