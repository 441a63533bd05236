"""Commands that list, move, back up and restore volumes."""
