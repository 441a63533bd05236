"""Image configurations and tar streams, without any I/O."""
