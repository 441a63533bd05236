"""Plan a migration from another daemon: which objects to transfer, and which to skip."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from agent.core.migration.groups import Group, group_containers
from agent.core.migration.inventory import (
    PREDEFINED,
    Inventory,
    Json,
    endpoints_of,
    is_managed_volume,
    is_running,
    name_of,
    volumes_of,
)
from agent.core.migration.journal import MigrationJournal, last_start
from agent.core.migration.requests import list_differences
from api.errors import InvalidArgument

KINDS = ("images", "networks", "volumes", "containers")
_TASK_LABEL = "com.docker.swarm.task.id"


@dataclass(frozen=True, slots=True)
class ImageMove:
    """An image to transfer: its id, its tags, and its size in bytes."""

    image_id: str
    names: tuple[str, ...]
    size: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MigrationPlan:
    """The objects to transfer, in order. `notes` describe every skipped or altered object."""

    images: tuple[ImageMove, ...] = ()
    networks: tuple[Json, ...] = ()
    volumes: tuple[Json, ...] = ()
    groups: tuple[Group, ...] = ()
    notes: tuple[str, ...] = ()

    @property
    def containers(self) -> list[Json]:
        """The containers of all groups."""
        return [container for group in self.groups for container in group]

    @property
    def is_empty(self) -> bool:
        """Whether nothing remains to be transferred."""
        return not (self.images or self.networks or self.volumes or self.groups)


def plan(
    old: Inventory,
    new: Inventory,
    kinds: Collection[str] = KINDS,
    journal: MigrationJournal | None = None,
) -> MigrationPlan:
    """Plan the transfer of all objects that the new daemon lacks.

    The volumes of a migrated container are always included, even if `kinds` omits volumes.

    Errors:  InvalidArgument if files would get wrong owners.
    """
    if old.root_ids != new.root_ids and {"volumes", "containers"} & set(kinds):
        raise InvalidArgument(
            "the daemons map users differently, so files of volumes would have wrong owners: "
            "give both the same userns-remap, or use --only images,networks"
        )
    journal = journal or MigrationJournal()
    notes: list[str] = []
    blocked = {
        name_of(volume): reason
        for volume in old.volumes
        if (reason := _volume_blocker(volume, old, new, journal))
    }
    groups = _plan_groups(old, new, blocked, notes) if "containers" in kinds else ()
    mounted = {name for group in groups for container in group for name in volumes_of(container)}
    volumes = []
    for volume in old.volumes:
        name = name_of(volume)
        if name not in mounted and "volumes" not in kinds:
            continue
        if name in blocked:
            notes.append(f"volume {name}: {blocked[name]}")
        elif not _needs_copy(name, new, journal):
            continue
        elif name not in mounted and any(map(is_running, old.users_of(name))):
            notes.append(
                f"volume {name} stays: it is in use by a running container that is not migrated"
            )
        else:
            volumes.append(volume)
            if _has_volume(new, name):
                notes.append(f"volume {name}: the copy of an unfinished run is replaced")
    return MigrationPlan(
        images=_plan_images(old, new, journal, notes) if "images" in kinds else (),
        networks=_plan_networks(old, new, notes) if "networks" in kinds else (),
        volumes=tuple(volumes),
        groups=groups,
        notes=tuple(notes),
    )


def _plan_images(
    old: Inventory, new: Inventory, journal: MigrationJournal, notes: list[str]
) -> tuple[ImageMove, ...]:
    existing = {name: image["Id"] for image in new.images for name in image.get("RepoTags") or []}
    ids = {image["Id"] for image in new.images}
    used = {container["Image"] for container in old.containers}
    moves = []
    for image in old.images:
        names = tuple(name for name in image.get("RepoTags") or [] if name != "<none>:<none>")
        new_id = journal.images.get(image["Id"], image["Id"])
        if image["Id"] in journal.images:
            # Keep tags that were moved to another image on Skep since the transfer.
            names = tuple(name for name in names if name not in existing)
        if new_id in ids and all(existing.get(name) == new_id for name in names):
            continue
        if not names and image["Id"] not in used:
            continue
        conflicting = [name for name in names if name in existing and existing[name] != new_id]
        notes += [f"image {name}: the name will refer to Docker's image" for name in conflicting]
        moves.append(ImageMove(image["Id"], names, int(image.get("Size", 0))))
    return tuple(moves)


def _plan_networks(old: Inventory, new: Inventory, notes: list[str]) -> tuple[Json, ...]:
    existing = {network["Name"] for network in new.networks}
    networks = []
    for network in old.networks:
        name = network["Name"]
        if name in PREDEFINED or name in existing:
            continue
        if network.get("Scope") == "swarm":
            notes.append(f"network {name}: it is swarm-scoped; see --save-swarm")
            continue
        networks.append(network)
    return tuple(networks)


def _has_volume(inventory: Inventory, name: str) -> bool:
    return any(name_of(volume) == name for volume in inventory.volumes)


def _needs_copy(name: str, new: Inventory, journal: MigrationJournal) -> bool:
    """Return whether the new daemon lacks a volume, or has an unused and unfinished copy."""
    is_unfinished = name in journal.volumes and journal.volumes[name] is None
    return not _has_volume(new, name) or (is_unfinished and not new.users_of(name))


def _volume_blocker(volume: Json, old: Inventory, new: Inventory, journal: MigrationJournal) -> str:
    """Return why a volume cannot be migrated; "" if it can."""
    name = name_of(volume)
    if volume.get("Driver", "local") != "local":
        return f"the driver {volume['Driver']} is not available"
    copied_at = journal.volumes.get(name)
    is_current = copied_at is not None and last_start(old, name) <= copied_at
    if is_current or _needs_copy(name, new, journal) or not is_managed_volume(volume):
        return ""
    return "Skep has other data under this name; remove that volume to get Docker's"


def _plan_groups(
    old: Inventory, new: Inventory, blocked: Mapping[str, str], notes: list[str]
) -> tuple[Group, ...]:
    existing_names = {name_of(container) for container in new.containers}
    # A running container that cannot be migrated blocks its whole group; a stopped one does not.
    candidates = [
        container
        for container in old.containers
        if is_running(container)
        or not (name_of(container) in existing_names or _is_task(container))
    ]
    groups = []
    for group in group_containers(candidates, old):
        reasons = {
            name_of(container): _container_blocker(container, old, existing_names, blocked)
            for container in group
        }
        blockers = [
            name_of(container)
            for container in group
            if reasons[name_of(container)] and is_running(container)
        ]
        group_reason = f"it works together with {blockers[0]}" if blockers else ""
        moving = []
        for container in group:
            if reason := reasons[name_of(container)] or group_reason:
                notes.append(f"container {name_of(container)} stays: {reason}")
            else:
                notes += [
                    f"container {name_of(container)}: {line}"
                    for line in list_differences(container, old)
                ]
                moving.append(container)
        if moving:
            groups.append(tuple(moving))
    return tuple(groups)


def _is_task(container: Json) -> bool:
    return _TASK_LABEL in (container["Config"].get("Labels") or {})


def _container_blocker(
    container: Json, old: Inventory, existing_names: Collection[str], blocked: Mapping[str, str]
) -> str:
    """Return why a container cannot be migrated; "" if it can."""
    if _is_task(container):
        return "it is a task of the swarm; see --save-swarm"
    if name_of(container) in existing_names:
        return "Skep has a container of this name"
    if container["HostConfig"].get("AutoRemove") and is_running(container):
        return "it runs with --rm, so stopping it would delete it"
    if volumes := [name for name in volumes_of(container) if name in blocked]:
        return f"its volume {volumes[0]} stays"
    local = {network["Name"] for network in old.networks if network.get("Scope") != "swarm"}
    if networks := sorted(endpoints_of(container).keys() - local - PREDEFINED):
        return f"its network {networks[0]} no longer exists, or is swarm-scoped"
    return ""
