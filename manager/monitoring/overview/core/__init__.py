"""Derive problems and changes from the cluster's state. No I/O."""
