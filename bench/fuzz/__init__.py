"""Search for inputs that make a parser slow or large, or raise anything but a refusal."""
