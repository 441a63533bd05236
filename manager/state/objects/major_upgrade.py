"""The parameters of a database's major upgrade, which its restore's `VolumeOperation` stores."""

from __future__ import annotations

from msgspec import Struct

from manager.state.objects.service import Service


class UpgradePlan(Struct, frozen=True, kw_only=True):
    """A declared database that a deploy takes to a new major version.

    targets:  the new spec's mounts with the database's files.
    """

    service: str
    old_version: int
    new_version: int
    targets: list[str]


class MajorUpgrade(Struct, frozen=True, kw_only=True):
    """A restore whose dump comes from the old server, and whose switch also changes the service.

    old, new:    the service before and after the switch.
    release:     the number of the stack's revision.
    started_ns:  when the rehearsal began.
    stop_s:      the expected length of the stop; 0 until the rehearsal's load has passed.
    """

    plan: UpgradePlan
    old: Service
    new: Service
    author: str = ""
    release: int = 0
    started_ns: int = 0
    stop_s: int = 0
    is_rehearsed: bool = False
