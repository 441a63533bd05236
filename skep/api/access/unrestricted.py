"""The explicit value for a request that nothing limits."""

from __future__ import annotations

from enum import Enum
from typing import Final, Literal


class Unrestricted(Enum):
    """The type of `UNRESTRICTED`, which has none of the methods of rights or of a set of stacks."""

    UNRESTRICTED = "unrestricted"


UNRESTRICTED: Final[Literal[Unrestricted.UNRESTRICTED]] = Unrestricted.UNRESTRICTED
"""Stands for the rights of an administrator, of Skep itself, and of anyone without a policy; and
for the stacks or scopes of a right in the whole cluster.

None never has this meaning, and no parameter has this default: a forgotten argument must not allow.
"""
