"""Builder tests: unmodified clients against a daemon, and the builder on a real engine."""
