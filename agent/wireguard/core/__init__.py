"""Pure conversions between the messages about WireGuard and the interface."""
