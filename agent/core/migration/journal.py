"""The journal from which an interrupted migration resumes."""

from __future__ import annotations

from typing import Any

import msgspec

from agent.core.migration.inventory import Inventory


class MovedContainer(msgspec.Struct, frozen=True, kw_only=True):
    """A container's state before the move, with the id of its replacement once that is known."""

    name: str
    old_id: str
    was_running: bool
    was_paused: bool
    restart_policy: dict[str, Any]
    new_id: str = ""


class Switchover(msgspec.Struct, frozen=True, kw_only=True):
    """The move of one group of containers, with the volumes that are copied for it.

    An interrupted switchover is rolled back until it `is_committed`. From then on the replacements
    may have written data, so it is completed instead.
    """

    members: tuple[MovedContainer, ...]
    volumes: tuple[str, ...]
    is_committed: bool = False


class MigrationJournal(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of all runs from one daemon.

    `images` has new ids by old ones; they differ where Docker uses containerd's store. `volumes`
    has the `last_start` of each copied volume, or None for a copy that must be made again.
    """

    images: dict[str, str] = {}
    volumes: dict[str, str | None] = {}
    switch: Switchover | None = None


def last_start(old: Inventory, volume: str) -> str:
    """Return when a container last started with the volume: a later start outdates its copy."""
    return max(
        (container["State"].get("StartedAt", "") for container in old.users_of(volume)), default=""
    )
