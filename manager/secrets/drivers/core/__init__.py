"""The secret driver protocol. This package performs no I/O."""
