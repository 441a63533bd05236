"""Plan `skep migrate`: which objects to transfer, and which to skip.

The source is the inventory of the Docker daemon, and the target is the inventory of Skep.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from agent.migration.core.groups import ContainerGroup, group_containers
from agent.migration.core.inventory import (
    PREDEFINED_NETWORKS,
    Inventory,
    Json,
    get_endpoints,
    get_name,
    get_volume_names,
    is_managed_volume,
    is_running,
)
from agent.migration.core.journal import MigrationJournal, get_last_start_time
from agent.migration.core.requests import list_differences
from skep.api.errors import InvalidArgument

KINDS = ("images", "networks", "volumes", "containers")
_TASK_LABEL = "com.docker.swarm.task.id"


@dataclass(frozen=True, slots=True)
class ImageTransfer:
    """An image to transfer: its id, its tags, and its size in bytes."""

    image_id: str
    tags: tuple[str, ...]
    size_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class MigrationPlan:
    """The objects to transfer, in order. `notes` describe every skipped or altered object."""

    images: tuple[ImageTransfer, ...] = ()
    networks: tuple[Json, ...] = ()
    volumes: tuple[Json, ...] = ()
    groups: tuple[ContainerGroup, ...] = ()
    notes: tuple[str, ...] = ()

    @property
    def containers(self) -> list[Json]:
        """The containers of all groups."""
        return [container for group in self.groups for container in group]

    @property
    def is_empty(self) -> bool:
        """Whether nothing remains to be transferred."""
        return not (self.images or self.networks or self.volumes or self.groups)


def plan_migration(
    source: Inventory,
    target: Inventory,
    kinds: Collection[str] = KINDS,
    journal: MigrationJournal | None = None,
) -> MigrationPlan:
    """Plan the transfer of all objects that do not yet exist on the target.

    The volumes of a migrated container are always included, even if `kinds` omits volumes.

    Errors:  InvalidArgument if copied files would have the wrong owners (user mappings differ).
    """
    copies_files = "volumes" in kinds or "containers" in kinds
    if copies_files and source.userns_mapping != target.userns_mapping:
        raise InvalidArgument(
            "the daemons map users differently, so files of volumes would have wrong owners: "
            "give both the same userns-remap, or use --only images,networks"
        )
    journal = journal or MigrationJournal()
    notes = _describe_missing_plugins(source, target)
    blocked_volumes = {
        get_name(volume): reason
        for volume in source.volumes
        if (reason := _find_volume_blocker(volume, source, target, journal))
    }
    groups = _plan_groups(source, target, blocked_volumes, notes) if "containers" in kinds else ()
    volumes = _plan_volumes(source, target, kinds, journal, groups, blocked_volumes, notes)
    return MigrationPlan(
        images=_plan_images(source, target, journal, notes) if "images" in kinds else (),
        networks=_plan_networks(source, target, notes) if "networks" in kinds else (),
        volumes=volumes,
        groups=groups,
        notes=tuple(notes),
    )


def _plan_volumes(
    source: Inventory,
    target: Inventory,
    kinds: Collection[str],
    journal: MigrationJournal,
    groups: Iterable[Iterable[Json]],
    blocked_volumes: Mapping[str, str],
    notes: list[str],
) -> tuple[Json, ...]:
    """Return the volumes to copy, and add a note for each skipped or overwritten volume."""
    mounted_volumes = {
        name for group in groups for container in group for name in get_volume_names(container)
    }
    volumes = []
    for volume in source.volumes:
        name = get_name(volume)
        if name not in mounted_volumes and "volumes" not in kinds:
            continue
        if name in blocked_volumes:
            notes.append(f"volume {name}: {blocked_volumes[name]}")
        elif not _needs_copy(name, target, journal):
            continue
        elif name not in mounted_volumes and any(map(is_running, source.containers_using(name))):
            notes.append(
                f"volume {name} stays: it is in use by a running container that is not migrated"
            )
        else:
            volumes.append(volume)
            if _has_volume(target, name):
                notes.append(f"volume {name}: the copy of an unfinished run is replaced")
    return tuple(volumes)


def _describe_missing_plugins(source: Inventory, target: Inventory) -> list[str]:
    installed = set(map(get_name, target.plugins))
    return [
        f"plugin {name} is not copied: install it on Skep"
        for name in map(get_name, source.plugins)
        if name not in installed
    ]


def _plan_images(
    source: Inventory,
    target: Inventory,
    journal: MigrationJournal,
    notes: list[str],
) -> tuple[ImageTransfer, ...]:
    existing_tags = {
        name: image["Id"] for image in target.images for name in image.get("RepoTags") or []
    }
    existing_ids = {image["Id"] for image in target.images}
    used_ids = {container["Image"] for container in source.containers}
    transfers = []
    for image in source.images:
        tags = tuple(name for name in image.get("RepoTags") or [] if name != "<none>:<none>")
        new_id = journal.images.get(image["Id"], image["Id"])
        if image["Id"] in journal.images:
            # Do not overwrite tags that were moved to another image on Skep since the transfer.
            tags = tuple(name for name in tags if name not in existing_tags)
        if new_id in existing_ids and all(existing_tags.get(name) == new_id for name in tags):
            continue
        if not tags and image["Id"] not in used_ids:
            continue
        conflicting = [
            name for name in tags if name in existing_tags and existing_tags[name] != new_id
        ]
        notes += [f"image {name}: the name will refer to Docker's image" for name in conflicting]
        transfers.append(ImageTransfer(image["Id"], tags, int(image.get("Size", 0))))
    return tuple(transfers)


def _plan_networks(source: Inventory, target: Inventory, notes: list[str]) -> tuple[Json, ...]:
    existing = {network["Name"] for network in target.networks}
    networks = []
    for network in source.networks:
        name = network["Name"]
        if name in PREDEFINED_NETWORKS or name in existing:
            continue
        if network.get("Scope") == "swarm":
            notes.append(f"network {name}: it is swarm-scoped; see --save-swarm")
            continue
        networks.append(network)
    return tuple(networks)


def _has_volume(inventory: Inventory, name: str) -> bool:
    return any(get_name(volume) == name for volume in inventory.volumes)


def _needs_copy(name: str, target: Inventory, journal: MigrationJournal) -> bool:
    """Return whether the target lacks the volume, or has only a partial copy that is not in use."""
    is_unfinished = name in journal.volumes and journal.volumes[name] is None
    return not _has_volume(target, name) or (is_unfinished and not target.containers_using(name))


def _find_volume_blocker(
    volume: Json, source: Inventory, target: Inventory, journal: MigrationJournal
) -> str:
    """Return the reason why a volume cannot be migrated, or "" if it can."""
    name = get_name(volume)
    if volume.get("Driver", "local") != "local":
        return f"it belongs to the plugin {volume['Driver']}, and is not copied"
    last_start_at_copy = journal.volumes.get(name)
    is_current = (
        last_start_at_copy is not None and get_last_start_time(source, name) <= last_start_at_copy
    )
    if is_current or _needs_copy(name, target, journal) or not is_managed_volume(volume):
        return ""
    return "Skep has other data under this name; remove that volume to get Docker's"


def _plan_groups(
    source: Inventory,
    target: Inventory,
    blocked_volumes: Mapping[str, str],
    notes: list[str],
) -> tuple[ContainerGroup, ...]:
    existing_names = {get_name(container) for container in target.containers}
    # A running container that cannot be migrated blocks its whole group; a stopped one does not.
    candidates = [
        container
        for container in source.containers
        if is_running(container)
        or not (get_name(container) in existing_names or _is_task(container))
    ]
    groups = []
    for group in group_containers(candidates, source):
        reasons = {
            get_name(container): _find_container_blocker(
                container, source, existing_names, blocked_volumes
            )
            for container in group
        }
        blockers = [name for name in map(get_name, filter(is_running, group)) if reasons[name]]
        group_reason = f"it works together with {blockers[0]}" if blockers else ""
        migratable = []
        for container in group:
            name = get_name(container)
            if reason := reasons[name] or group_reason:
                notes.append(f"container {name} stays: {reason}")
            else:
                differences = list_differences(container, source)
                notes += [f"container {name}: {line}" for line in differences]
                migratable.append(container)
        if migratable:
            groups.append(tuple(migratable))
    return tuple(groups)


def _is_task(container: Json) -> bool:
    return _TASK_LABEL in (container["Config"].get("Labels") or {})


def _find_container_blocker(
    container: Json,
    source: Inventory,
    existing_names: Collection[str],
    blocked_volumes: Mapping[str, str],
) -> str:
    """Return the reason why a container cannot be migrated, or "" if it can."""
    if _is_task(container):
        return "it is a task of the swarm; see --save-swarm"
    if get_name(container) in existing_names:
        return "Skep has a container of this name"
    if container["HostConfig"].get("AutoRemove") and is_running(container):
        return "it runs with --rm, so stopping it would delete it"
    if volumes := [name for name in get_volume_names(container) if name in blocked_volumes]:
        return f"its volume {volumes[0]} stays"
    local_networks = {
        network["Name"] for network in source.networks if network.get("Scope") != "swarm"
    }
    if networks := sorted(get_endpoints(container).keys() - local_networks - PREDEFINED_NETWORKS):
        return f"its network {networks[0]} no longer exists, or is swarm-scoped"
    return ""
