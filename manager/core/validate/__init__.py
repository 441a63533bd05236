"""Validate specs before they are stored: one file per kind, pure functions.

`check_<kind>(spec)` returns nothing or raises InvalidArgument, usually `InvalidSpec`, with
Docker's error message. Checks that need the store (taken names, missing secrets, ports
in use) belong to the operations, in their transactions.
"""
