"""Container operations, one per file."""
