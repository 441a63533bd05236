"""Queries and small updates of stored objects that several features share. They do no I/O."""
