"""Find the containers that must move together, since they cannot work across two daemons."""

from __future__ import annotations

from collections.abc import Sequence

from agent.core.migration.inventory import (
    NAMESPACE_KEYS,
    PREDEFINED,
    Json,
    Side,
    endpoints_of,
    is_running,
    name_of,
    volumes_of,
)

Group = tuple[Json, ...]
_Tie = tuple[str, str]


def groups_of(containers: Sequence[Json], old: Side) -> list[Group]:
    """Group containers that share a volume, a namespace, a link or, while running, a network.

    Each group is in the order of its last start, but with a container after all that it needs.
    """
    found: list[tuple[set[_Tie], list[Json]]] = []
    for container in containers:
        ties, members = _ties(container, old), [container]
        for other in [each for each in found if each[0] & ties]:
            found.remove(other)
            ties |= other[0]
            members += other[1]
        found.append((ties, members))
    return [_ordered(members, old) for _, members in found]


def _ties(container: Json, old: Side) -> set[_Tie]:
    networks = endpoints_of(container).keys() - PREDEFINED if is_running(container) else ()
    return {
        *(("container", name) for name in (name_of(container), *_needs(container, old))),
        *(("volume", name) for name in volumes_of(container)),
        *(("network", name) for name in networks),
    }


def _needs(container: Json, old: Side) -> list[str]:
    host = container["HostConfig"]
    modes = [(host.get(key) or "").partition(":") for key in NAMESPACE_KEYS]
    refs = [ref for kind, _, ref in modes if kind == "container"]
    for key in ("Links", "VolumesFrom"):
        refs += [each.partition(":")[0] for each in host.get(key) or []]
    return [old.container_name(ref) for ref in refs]


def _ordered(members: Sequence[Json], old: Side) -> Group:
    by_start = sorted(members, key=lambda each: each["State"].get("StartedAt", ""))
    waiting = {name_of(each): each for each in by_start}
    order: list[Json] = []

    def take(name: str) -> None:
        if container := waiting.pop(name, None):
            for needed in _needs(container, old):
                take(needed)
            order.append(container)

    for name in list(waiting):
        take(name)
    return tuple(order)
