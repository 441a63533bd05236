"""Hazards: the risks that a plan detects in a deploy, a rollback or a drain."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct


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
    """A risk of an operation that is nevertheless allowed.

    Kind: a `HazardKind`, typed as a string so that clients accept the kinds of later releases.
    Object: the kind and name of the object, as in `service shop_db`.
    Remedy: the command to run, or the line to write, that avoids the risk.
    """

    Kind: str
    Object: str
    Message: str
    Remedy: str
