"""The examples of each release's own manual, run against this version."""
