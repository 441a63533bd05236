"""The environments that a compose file declares (docs/reference/environments.md)."""
