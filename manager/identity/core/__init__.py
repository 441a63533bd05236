"""Token and signing key logic, without I/O."""
