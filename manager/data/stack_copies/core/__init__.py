"""The decisions of data copies."""
