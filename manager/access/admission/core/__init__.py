"""Admission rules. They inspect and mutate a transaction, and do no I/O."""
