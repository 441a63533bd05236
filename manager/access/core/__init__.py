"""Access control logic, without I/O."""
