"""`docker build` by unmodified clients against a whole daemon."""
