"""The record of when, why and by whom a version of a secret or config was made current."""

from __future__ import annotations

from msgspec import Struct

from skep.api.types.contents import Cause


class VersionRecord(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """One line of a history. An object has several if rollbacks have made it current again.

    restored_number: the number that the object had before, if it is not new.
    """

    number: int
    created_ns: int
    author: str = ""
    cause: Cause = Cause.UNKNOWN
    restored_number: int = 0
