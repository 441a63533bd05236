"""Sealed secrets: encrypted values that only one cluster opens. Not in Docker's API."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct, field

WHOLE_FILE: Final = ""
"""Stands for a variable's name if one value is the whole secret."""


class SealedLine(Struct, frozen=True, kw_only=True):
    """A line of a sealed file. Variable is empty if Value is the whole secret."""

    Variable: str = WHOLE_FILE
    Value: str
    Number: int = 0


class SealedSecret(Struct, frozen=True, kw_only=True):
    """The sealed file of a secret.

    Name: the secret's full name.
    Key:  its key in the compose file, which identifies the secret if Name had to be shortened.
    File: the file's name, for messages.
    """

    Name: str
    Key: str = ""
    File: str = ""
    Lines: list[SealedLine] = field(default_factory=list)


class SealRequest(Struct, frozen=True, kw_only=True):
    """The values to seal, by variable; "" is the whole secret. See SealedSecret for the names."""

    Name: str
    Key: str = ""
    Values: dict[str, bytes]


class ResealRequest(Struct, frozen=True, kw_only=True):
    """The file to seal again. With HandOver, its lines may be those of a former scope."""

    Secret: SealedSecret
    HandOver: bool = False


class SealResponse(Struct, frozen=True, kw_only=True):
    """The sealed values, by variable."""

    Values: dict[str, str]
    Warnings: list[str] = field(default_factory=list)


class SealingKeyState(StrEnum):
    """The active key seals and opens, an old key only opens, and a retired key is erased."""

    ACTIVE = "active"
    OLD = "old"
    RETIRED = "retired"


class SealingKeyStatus(Struct, frozen=True, kw_only=True):
    """A sealing key, without the key itself."""

    ID: str
    State: SealingKeyState
    CreatedAt: str
