"""Group the containers that must be migrated together because they depend on each other."""

from __future__ import annotations

from collections.abc import Sequence

from agent.migration.core.inventory import (
    NAMESPACE_KEYS,
    PREDEFINED_NETWORKS,
    Inventory,
    Json,
    get_endpoints,
    get_name,
    get_volume_names,
    is_running,
)

ContainerGroup = tuple[Json, ...]
_SharedResource = tuple[str, str]  # kind (container, volume or network) and name


def group_containers(containers: Sequence[Json], inventory: Inventory) -> list[ContainerGroup]:
    """Group containers that are linked, or that share a volume, a namespace or a network.

    Networks count only for running containers. Each group is sorted by start time, except that
    a container always comes after its dependencies.
    """
    groups: list[tuple[set[_SharedResource], list[Json]]] = []
    for container in containers:
        own_resources = _list_shared_resources(container, inventory)
        resources, members = set(own_resources), [container]
        for other_resources, other_members in list(groups):
            if other_resources & own_resources:
                groups.remove((other_resources, other_members))
                resources |= other_resources
                members += other_members
        groups.append((resources, members))
    return [_sort_in_start_order(members, inventory) for _, members in groups]


def _list_shared_resources(container: Json, inventory: Inventory) -> set[_SharedResource]:
    networks = (
        get_endpoints(container).keys() - PREDEFINED_NETWORKS if is_running(container) else ()
    )
    return {
        *(
            ("container", name)
            for name in (get_name(container), *_list_dependencies(container, inventory))
        ),
        *(("volume", name) for name in get_volume_names(container)),
        *(("network", name) for name in networks),
    }


def _list_dependencies(container: Json, inventory: Inventory) -> list[str]:
    host_config = container["HostConfig"]
    modes = [(host_config.get(key) or "").partition(":") for key in NAMESPACE_KEYS]
    refs = [ref for kind, _, ref in modes if kind == "container"]
    for key in ("Links", "VolumesFrom"):
        refs += [entry.partition(":")[0] for entry in host_config.get(key) or []]
    return [inventory.resolve_container_name(ref) for ref in refs]


def _sort_in_start_order(members: Sequence[Json], inventory: Inventory) -> ContainerGroup:
    by_start = sorted(members, key=lambda member: member["State"].get("StartedAt", ""))
    unvisited = {get_name(member): member for member in by_start}
    ordered: list[Json] = []

    def visit(name: str) -> None:
        if container := unvisited.pop(name, None):
            for dependency in _list_dependencies(container, inventory):
                visit(dependency)
            ordered.append(container)

    for name in list(unvisited):
        visit(name)
    return tuple(ordered)
