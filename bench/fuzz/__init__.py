"""Search for inputs that make a parser slow, use much memory, or raise an unexpected error."""
