"""Image verification results, and the events and findings derived from them. No I/O."""
