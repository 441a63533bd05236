"""Parsing of kernel counters and computation of rates, without I/O."""
