"""Claims, which bind the slots of stateful services to nodes and volumes. Not in Docker's API."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Final

from msgspec import Struct, field

from api.types.containers import Mount

CLAIMED_VOLUMES_LABEL: Final = "internal.skep.claimed-volumes"
"""A label of stateful tasks: the volumes that must already exist, separated by commas."""

CLAIM_LABEL: Final = "skep.claim"
"""A label of volumes: the slot that claimed the volume. `docker volume prune` keeps the volume."""


class ClaimState(StrEnum):
    """Whether a claim's slot runs, should run but does not, or is not part of any service."""

    RUNNING = "running"
    WAITING = "waiting"
    UNUSED = "unused"


class ClaimStatus(Struct, frozen=True, kw_only=True):
    """A claim. `Name` is `<service>.<slot>`; `Reason` says why the slot does not run."""

    Name: str
    Service: str
    Slot: int
    NodeID: str
    Hostname: str
    Volumes: list[str] = field(default_factory=list)
    State: ClaimState
    Reason: str = ""


def list_claimable_volumes(mounts: Iterable[Mount]) -> list[str]:
    """Return the names of the named volumes that are mounted for writing."""
    names = (mount.Source for mount in mounts if mount.Type == "volume" and not mount.ReadOnly)
    return [*dict.fromkeys(name for name in names if name)]
