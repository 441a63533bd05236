"""Wildcards and `.dockerignore` patterns, which the builder and the client both apply."""
