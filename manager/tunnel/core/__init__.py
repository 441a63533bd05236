"""Resolution of container and exec references to tasks, without I/O."""
