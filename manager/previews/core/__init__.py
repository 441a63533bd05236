"""Decide which stack may become a preview, when it ends, and what goes with it."""
