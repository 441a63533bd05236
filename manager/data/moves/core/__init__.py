"""The plans of moves, without I/O."""
