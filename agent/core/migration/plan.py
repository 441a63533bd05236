"""Plan a migration from another daemon: what to transfer, and what stays behind."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from agent.core.migration.groups import Group, groups_of
from agent.core.migration.inventory import (
    PREDEFINED,
    Json,
    Side,
    endpoints_of,
    has_own_files,
    is_running,
    name_of,
    volumes_of,
)
from agent.core.migration.journal import Journal, last_start
from agent.core.migration.requests import differences
from api.errors import InvalidArgument

KINDS = ("images", "networks", "volumes", "containers")
_TASK_LABEL = "com.docker.swarm.task.id"


@dataclass(frozen=True, slots=True)
class ImageMove:
    """An image by its id, with its names."""

    image_id: str
    names: tuple[str, ...]
    size: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The transfers in order, with a line for everything that stays behind or changes."""

    images: tuple[ImageMove, ...] = ()
    networks: tuple[Json, ...] = ()
    volumes: tuple[Json, ...] = ()
    groups: tuple[Group, ...] = ()
    remarks: tuple[str, ...] = ()

    @property
    def containers(self) -> list[Json]:
        """The containers of all groups."""
        return [each for group in self.groups for each in group]

    @property
    def is_empty(self) -> bool:
        """Tell whether nothing remains to be transferred."""
        return not (self.images or self.networks or self.volumes or self.groups)


def plan(
    old: Side, new: Side, kinds: Collection[str] = KINDS, journal: Journal | None = None
) -> Plan:
    """Return everything that the new side lacks. Containers always bring their volumes.

    Errors:  InvalidArgument if files would get wrong owners.
    """
    if old.root_ids != new.root_ids and {"volumes", "containers"} & set(kinds):
        raise InvalidArgument(
            "the daemons map users differently, so files of volumes would have wrong owners: "
            "give both the same userns-remap, or use --only images,networks"
        )
    journal = journal or Journal()
    remarks: list[str] = []
    barred = {
        name_of(each): why for each in old.volumes if (why := _why_barred(each, old, new, journal))
    }
    groups = _groups(old, new, barred, remarks) if "containers" in kinds else ()
    brought = {name for group in groups for each in group for name in volumes_of(each)}
    volumes = []
    for volume in old.volumes:
        name = name_of(volume)
        if name not in brought and "volumes" not in kinds:
            continue
        if name in barred:
            remarks.append(f"volume {name}: {barred[name]}")
        elif not _is_due(name, new, journal):
            continue
        elif name not in brought and any(map(is_running, old.users_of(name))):
            remarks.append(f"volume {name} stays: a running container that stays is using it")
        else:
            volumes.append(volume)
            if _has_volume(new, name):
                remarks.append(f"volume {name}: the copy of an unfinished run is replaced")
    return Plan(
        images=_images(old, new, journal, remarks) if "images" in kinds else (),
        networks=_networks(old, new, remarks) if "networks" in kinds else (),
        volumes=tuple(volumes),
        groups=groups,
        remarks=tuple(remarks),
    )


def _images(old: Side, new: Side, journal: Journal, remarks: list[str]) -> tuple[ImageMove, ...]:
    there = {name: each["Id"] for each in new.images for name in each.get("RepoTags") or []}
    ids = {each["Id"] for each in new.images}
    used = {each["Image"] for each in old.containers}
    moves = []
    for each in old.images:
        names = tuple(name for name in each.get("RepoTags") or [] if name != "<none>:<none>")
        new_id = journal.images.get(each["Id"], each["Id"])
        if each["Id"] in journal.images:
            # A name that has got another image on Skep since then keeps it.
            names = tuple(name for name in names if name not in there)
        if new_id in ids and all(there.get(name) == new_id for name in names):
            continue
        if not names and each["Id"] not in used:
            continue
        taken = [name for name in names if name in there and there[name] != new_id]
        remarks += [f"image {name}: the name will refer to Docker's image" for name in taken]
        moves.append(ImageMove(each["Id"], names, int(each.get("Size", 0))))
    return tuple(moves)


def _networks(old: Side, new: Side, remarks: list[str]) -> tuple[Json, ...]:
    there = {each["Name"] for each in new.networks}
    found = []
    for each in old.networks:
        name = each["Name"]
        if name in PREDEFINED or name in there:
            continue
        if each.get("Scope") == "swarm":
            remarks.append(f"network {name}: it is the swarm's; see --save-swarm")
            continue
        found.append(each)
    return tuple(found)


def _has_volume(side: Side, name: str) -> bool:
    return any(name_of(each) == name for each in side.volumes)


def _is_due(name: str, new: Side, journal: Journal) -> bool:
    """Tell whether a volume is missing on the new side, or an unused and unfinished copy."""
    is_unfinished = name in journal.volumes and journal.volumes[name] is None
    return not _has_volume(new, name) or (is_unfinished and not new.users_of(name))


def _why_barred(volume: Json, old: Side, new: Side, journal: Journal) -> str:
    """Return why a successor would not find the volume's data, "" if it would."""
    name = name_of(volume)
    if volume.get("Driver", "local") != "local":
        return f"the driver {volume['Driver']} is not available"
    copied_at = journal.volumes.get(name)
    is_current = copied_at is not None and last_start(old, name) <= copied_at
    if is_current or _is_due(name, new, journal) or not has_own_files(volume):
        return ""
    return "Skep has other data under this name; remove that volume to get Docker's"


def _groups(
    old: Side, new: Side, barred: Mapping[str, str], remarks: list[str]
) -> tuple[Group, ...]:
    taken = {name_of(each) for each in new.containers}
    # A running container that stays holds its group back; a stopped one does not.
    candidates = [
        each
        for each in old.containers
        if is_running(each) or not (name_of(each) in taken or _is_task(each))
    ]
    groups = []
    for group in groups_of(candidates, old):
        reasons = {name_of(each): _why_staying(each, old, taken, barred) for each in group}
        holders = [name_of(each) for each in group if reasons[name_of(each)] and is_running(each)]
        held = f"it works together with {holders[0]}" if holders else ""
        moving = []
        for each in group:
            if why := reasons[name_of(each)] or held:
                remarks.append(f"container {name_of(each)} stays: {why}")
            else:
                remarks += [f"container {name_of(each)}: {line}" for line in differences(each, old)]
                moving.append(each)
        if moving:
            groups.append(tuple(moving))
    return tuple(groups)


def _is_task(container: Json) -> bool:
    return _TASK_LABEL in (container["Config"].get("Labels") or {})


def _why_staying(
    container: Json, old: Side, taken: Collection[str], barred: Mapping[str, str]
) -> str:
    if _is_task(container):
        return "it is a task of the swarm; see --save-swarm"
    if name_of(container) in taken:
        return "Skep has a container of this name"
    if container["HostConfig"].get("AutoRemove") and is_running(container):
        return "it runs with --rm, so stopping it would delete it"
    if volumes := [name for name in volumes_of(container) if name in barred]:
        return f"its volume {volumes[0]} stays"
    local = {each["Name"] for each in old.networks if each.get("Scope") != "swarm"}
    if networks := sorted(endpoints_of(container).keys() - local - PREDEFINED):
        return f"its network {networks[0]} is gone, or the swarm's"
    return ""
