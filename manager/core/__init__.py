"""The manager's decision logic, free of I/O."""
