"""Containers' logs: their formats, their files, and their delivery by log drivers."""
