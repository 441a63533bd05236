"""Make the members of enums as fast to read in Python 3.11 as in later versions."""

from __future__ import annotations

from enum import EnumType


def remove_enum_lookup_hook() -> None:
    """Remove `EnumType.__getattr__`, as Python 3.12 did.

    It finds no member that the class lacks, but its presence makes every read of a member four
    times as slow.
    """
    if "__getattr__" in vars(EnumType):
        delattr(EnumType, "__getattr__")
