"""Node spec validation and role change planning, without I/O."""
