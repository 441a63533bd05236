"""Compatibility package: a running 0.2.0 daemon starts its build worker from this path."""
