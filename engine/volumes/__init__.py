"""Volume operations, one per file."""
