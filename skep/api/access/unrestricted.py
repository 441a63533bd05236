"""The sentinel value for unrestricted access."""

from __future__ import annotations

from enum import Enum
from typing import Final, Literal


class Unrestricted(Enum):
    """The type of `UNRESTRICTED`. It has no methods, so callers must check for it explicitly."""

    UNRESTRICTED = "unrestricted"


UNRESTRICTED: Final[Literal[Unrestricted.UNRESTRICTED]] = Unrestricted.UNRESTRICTED
"""The rights of an administrator, of Skep itself, or of any client if there is no access policy.
In place of a set of stacks or scopes, it means that a right applies cluster-wide.

None never means this, and no parameter defaults to it: a forgotten argument must not grant access.
"""
