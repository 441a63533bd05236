"""The record that lets a migration go on after an interruption."""

from __future__ import annotations

from typing import Any

import msgspec

from agent.core.migration.inventory import Side


class Member(msgspec.Struct, frozen=True, kw_only=True):
    """A container as it was before its move, with the id of its successor once that is known."""

    name: str
    old_id: str
    was_running: bool
    was_paused: bool
    restart_policy: dict[str, Any]
    new_id: str = ""


class Switch(msgspec.Struct, frozen=True, kw_only=True):
    """A group of containers between the two daemons, with the volumes that are copied for it.

    An interrupted switch is undone until it `is_committed`. From then on successors may have
    written data, so it is completed instead.
    """

    members: tuple[Member, ...]
    volumes: tuple[str, ...]
    is_committed: bool = False


class Journal(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of all runs from one daemon.

    `images` has new ids by old ones; they differ where Docker uses containerd's store. `volumes`
    has the `last_start` of each copied volume, or None for a copy that must be made again.
    """

    images: dict[str, str] = {}
    volumes: dict[str, str | None] = {}
    switch: Switch | None = None


def last_start(old: Side, volume: str) -> str:
    """Return when a container last started with the volume: a later start outdates its copy."""
    return max((each["State"].get("StartedAt", "") for each in old.users_of(volume)), default="")
