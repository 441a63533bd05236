"""The decisions about standby copies."""
