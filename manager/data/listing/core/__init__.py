"""The rows of the listing and the verdicts of a prune, without I/O."""
