"""Hazards: the risks that a plan detects in a deploy, a rollback or a drain."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Sequence
from enum import StrEnum
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

_DIGEST_LENGTH: Final = 6


class HazardKind(StrEnum):
    """The kinds of hazards, in the order in which a plan lists them."""

    DATA = "data"
    """A task would start without its data, or alongside a second copy; or backups end."""
    CREDENTIAL = "credential"
    ACCESS = "access"
    """A service loses its password, its list of allowed addresses, or its maintenance page."""
    DOWNTIME = "downtime"
    REGISTRY = "registry"
    """Nodes may be unable to pull an image."""
    NODE = "node"
    """A task needs something that its node may lack, such as the source of a bind mount."""
    FILE = "file"
    """The stack files are interpreted in a way that their author may not expect."""


class Hazard(Struct, frozen=True, kw_only=True):
    """A risk of an operation.

    Kind: a `HazardKind`, typed as a string so that clients accept the kinds of later releases.
    Object: the kind and name of the object, as in `service shop_db`.
    Remedy: the command to run, or the line to write, that avoids the risk.
    Name: set only for a *blocking* hazard, which stops a deploy until the request accepts this
    name. It has the form `data:db:3f2a1c`, and its digest identifies one change of one revision.
    """

    Kind: str
    Object: str
    Message: str
    Remedy: str
    Name: str = ""

    def as_blocking(self, *facts: object, stack: str = "") -> Hazard:
        """Return the hazard with a name, so that it stops a deploy.

        facts:  the values that identify the harm, such as the old and the new volume. The digest
                is public, so they must not include a secret's value.
        stack:  the stack whose prefix the name omits.
        """
        subject = self.Object.partition(" ")[2].removeprefix(f"{stack}_")
        digest = hashlib.sha256("\0".join(map(str, facts)).encode()).hexdigest()
        return replace(self, Name=f"{self.Kind}:{subject}:{digest[:_DIGEST_LENGTH]}")


def list_unaccepted(hazards: Iterable[Hazard], accepted: Collection[str]) -> list[Hazard]:
    """Return the blocking hazards whose names are not accepted."""
    return [hazard for hazard in hazards if hazard.Name and hazard.Name not in accepted]


def format_accept_flags(hazards: Iterable[Hazard]) -> str:
    """Return the flags that accept blocking hazards."""
    return " ".join(dict.fromkeys(f"--accept {hazard.Name}" for hazard in hazards))


def describe_stop(stack: str, hazards: Sequence[Hazard]) -> str:
    """Return the error for unaccepted hazards. It is complete, since old clients only print it."""
    return "\n".join(
        [
            f"stack {stack} was not changed, because of blocking hazards:",
            *(f"Hazard ({h.Kind}): {h.Object}: {h.Message}\n  Remedy: {h.Remedy}" for h in hazards),
            f"If that is intended, add {format_accept_flags(hazards)} (Skep 0.5.0 or newer)",
        ]
    )
