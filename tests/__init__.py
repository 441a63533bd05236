"""Skep's tests; docs/development.md describes the directories."""
