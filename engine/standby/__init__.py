"""The standby, which resolves names and watches the gateway while the daemon is down."""
