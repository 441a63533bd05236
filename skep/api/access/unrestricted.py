"""The sentinel value for unrestricted access."""

from __future__ import annotations

from enum import Enum
from typing import Final, Literal


class Unrestricted(Enum):
    """The type of `UNRESTRICTED`, which has none of the methods of rights or of a set of stacks."""

    UNRESTRICTED = "unrestricted"


UNRESTRICTED: Final[Literal[Unrestricted.UNRESTRICTED]] = Unrestricted.UNRESTRICTED
"""Stands for the rights of an administrator, of Skep itself, and of anyone without a policy; and
for the stacks or scopes of a right in the whole cluster.

None never means this, and no parameter defaults to it: a forgotten argument must not grant access.
"""
