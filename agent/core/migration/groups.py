"""Group the containers that must be migrated together because they depend on each other."""

from __future__ import annotations

from collections.abc import Sequence

from agent.core.migration.inventory import (
    NAMESPACE_KEYS,
    PREDEFINED,
    Inventory,
    Json,
    endpoints_of,
    is_running,
    name_of,
    volumes_of,
)

Group = tuple[Json, ...]
_SharedResource = tuple[str, str]


def group_containers(containers: Sequence[Json], old: Inventory) -> list[Group]:
    """Group containers that share a volume, a namespace, a link or, while running, a network.

    Each group is sorted by start time, but a container comes after its dependencies.
    """
    groups: list[tuple[set[_SharedResource], list[Json]]] = []
    for container in containers:
        own_resources = _shared_resources(container, old)
        resources, members = set(own_resources), [container]
        for other_resources, other_members in list(groups):
            if other_resources & own_resources:
                groups.remove((other_resources, other_members))
                resources |= other_resources
                members += other_members
        groups.append((resources, members))
    return [_sort_by_start(members, old) for _, members in groups]


def _shared_resources(container: Json, old: Inventory) -> set[_SharedResource]:
    networks = endpoints_of(container).keys() - PREDEFINED if is_running(container) else ()
    return {
        *(("container", name) for name in (name_of(container), *_dependencies(container, old))),
        *(("volume", name) for name in volumes_of(container)),
        *(("network", name) for name in networks),
    }


def _dependencies(container: Json, old: Inventory) -> list[str]:
    host_config = container["HostConfig"]
    modes = [(host_config.get(key) or "").partition(":") for key in NAMESPACE_KEYS]
    refs = [ref for kind, _, ref in modes if kind == "container"]
    for key in ("Links", "VolumesFrom"):
        refs += [entry.partition(":")[0] for entry in host_config.get(key) or []]
    return [old.container_name(ref) for ref in refs]


def _sort_by_start(members: Sequence[Json], old: Inventory) -> Group:
    by_start = sorted(members, key=lambda member: member["State"].get("StartedAt", ""))
    waiting = {name_of(member): member for member in by_start}
    order: list[Json] = []

    def visit(name: str) -> None:
        if container := waiting.pop(name, None):
            for dependency in _dependencies(container, old):
                visit(dependency)
            order.append(container)

    for name in list(waiting):
        visit(name)
    return tuple(order)
