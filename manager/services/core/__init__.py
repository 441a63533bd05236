"""Validate and compare service specs, without I/O.

A `check_` function returns nothing or raises InvalidArgument, usually `InvalidSpec`, with Docker's
message. Checks that need the store (name conflicts, missing secrets, ports in use) are not here:
each operation runs them inside its transaction.
"""
