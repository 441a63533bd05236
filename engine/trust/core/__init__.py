"""The rule that applies to a local image, and its stored signatures."""
