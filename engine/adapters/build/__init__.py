"""Keeps the path by which a running daemon of release 0.2.0 starts its build worker."""
