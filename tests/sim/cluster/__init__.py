"""A whole cluster in one process and in virtual time. README.md is its map."""
