"""Merge overlay updates, and convert them for the journal."""
