"""Skep's tests; docs/contributing/development.md describes the directories."""
