"""Storage and queries of samples, without I/O."""
