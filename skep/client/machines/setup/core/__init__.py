"""The checks, addresses, roles and plan of a setup, without I/O."""
