"""Sum, query and render samples, without I/O."""
