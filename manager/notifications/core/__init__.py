"""Decisions about notifications: their labels, their queue, and their text."""
