"""Decisions about environments: their declarations, their isolation, and previews."""
