"""Results of checks, their events and their findings, without I/O."""
