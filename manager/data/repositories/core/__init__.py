"""Decisions about repositories: who may use them, on which node, and in which order."""
