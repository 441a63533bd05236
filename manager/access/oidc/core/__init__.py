"""The decisions of a login with an ID token, without I/O."""
