"""Decisions of the audit log, without I/O: which requests it records, and how it describes them."""
