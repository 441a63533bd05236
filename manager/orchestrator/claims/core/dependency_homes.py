"""Propose nodes for a service's new data: the nodes that hold the data of its dependencies.

A service is down whenever its database is. With its own data on a second node, it would also be
down whenever that node is.
"""

from __future__ import annotations

from collections.abc import Sequence

from manager.orchestrator.claims.core.homes import (
    State,
    VolumeUser,
    get_service_user,
    list_followed_claims,
)
from manager.orchestrator.claims.core.mounts import list_data_mounts
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.orchestrator.core.overlap import get_repository, has_several_replicas
from manager.state.objects.service import Service
from manager.state.queries.stacks import list_services
from skep.api.types.services import ServiceSpec


def list_dependency_homes(state: State, group: Sequence[VolumeUser]) -> list[str]:
    """Return the ids of the nodes with the data of a group's dependencies, named volumes first."""
    users = (get_service_user(state, s) for s in _list_dependencies(state, [u.spec for u in group]))
    claims = [c for user in users if user for c in list_followed_claims(state, user.in_slot(1))]
    if not claims or _has_peers(state, group):
        return []
    return [*dict.fromkeys(claim.node_id for claim in sorted(claims, key=lambda c: c.slot))]


def _has_peers(state: State, group: Sequence[VolumeUser]) -> bool:
    """Return whether the group's program has another replica, to survive the loss of a node.

    That is so for the replicas of a database, whether they are slots or services.
    """
    if any(has_several_replicas(u.spec) and any(m.is_per_slot for m in u.mounts) for u in group):
        return True
    names, repositories = {u.name for u in group}, {get_repository(u.spec) for u in group}
    return any(
        other.spec.Name not in names
        and other.job is None
        and get_repository(other.spec) in repositories
        and any(mount.is_written for mount in list_data_mounts(other.spec, 1))
        for other in list_services(state, group[0].stack)
    )


def _list_dependencies(state: State, specs: Sequence[ServiceSpec]) -> list[Service]:
    """Return the services that these specs depend on, also through others, the nearest first."""
    queue, services = [*specs], dict[str, Service]()
    for spec in queue:
        for dependency in parse_dependencies(spec):
            service = find_service(state, spec, dependency.name)
            if service is not None and service.id not in services:
                queue.append(services.setdefault(service.id, service).spec)
    return [*services.values()]
