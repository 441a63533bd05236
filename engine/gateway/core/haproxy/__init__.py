"""Translate routes into HAProxy configuration, map entries and runtime API commands."""
