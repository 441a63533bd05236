"""Decisions of a migration from Docker: what moves, in which order, and in which form."""
