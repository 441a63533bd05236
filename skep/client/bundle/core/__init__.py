"""Decide which text a bundle may have."""
