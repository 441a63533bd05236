"""Volume inventory logic, without I/O."""
