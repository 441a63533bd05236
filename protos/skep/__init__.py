"""Skep's own protocol, by version."""
