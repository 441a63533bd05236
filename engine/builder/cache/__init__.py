"""The build cache: its records, pruning, import and export."""
