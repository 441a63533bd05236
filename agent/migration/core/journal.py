"""The journal from which an interrupted `skep migrate` resumes."""

from __future__ import annotations

from typing import Any

import msgspec

from agent.migration.core.inventory import Inventory


class MovedContainer(msgspec.Struct, frozen=True, kw_only=True):
    """A container's state before migration. `new_id` is the id of its replacement, once known."""

    name: str
    old_id: str
    was_running: bool
    was_paused: bool
    restart_policy: dict[str, Any]
    new_id: str = ""


class Switchover(msgspec.Struct, frozen=True, kw_only=True):
    """The migration of one group of containers, with the volumes that are copied for it.

    An interrupted switchover is rolled back unless `is_committed` is set. After the commit, the new
    containers may have written data, so the switchover is completed instead.
    """

    members: tuple[MovedContainer, ...]
    volumes: tuple[str, ...]
    is_committed: bool = False


class MigrationJournal(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of the migration from one Docker daemon, accumulated over all runs.

    `images` maps old image ids to new ids, which differ if Docker uses the containerd image store.
    `volumes` maps each copied volume to the latest start time of its containers when it was copied,
    or to None if the copy is incomplete. `switch` is the switchover in progress, if any.
    """

    images: dict[str, str] = {}
    volumes: dict[str, str | None] = {}
    switch: Switchover | None = None


def get_last_start_time(inventory: Inventory, volume: str) -> str:
    """Return the latest start time of the containers that use a volume.

    A copy of the volume is stale if any of these containers has started since the copy was made.
    """
    states = (container["State"] for container in inventory.containers_using(volume))
    return max((state.get("StartedAt", "") for state in states), default="")
