"""Read compose files into the spec of a stack. `load.load_stack` is the entry point."""
