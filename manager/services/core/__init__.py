"""Validate and compare service specs, without I/O.

A `check_` function returns nothing or raises InvalidArgument, usually `InvalidSpec`, with Docker's
message. Checks that need the store (taken names, missing secrets, ports in use) belong to the
operations, in their transactions.
"""
