"""The local build cache: its records, keys, disk usage and pruning."""
