"""What an agent does for its node's manager, for managers that run without one."""
