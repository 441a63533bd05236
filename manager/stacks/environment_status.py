"""Describe the environment that a stack runs: its name, its addresses and its expiry."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import UNSET, UnsetType

from manager.gateway.core.addresses import list_addresses
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.queries.stacks import find_latest, list_services
from manager.state.queries.task_state import counts_as_running
from skep.api.types.deploys.environments import EnvironmentStatus
from skep.process.times import to_api_time


def render_environment(view: View, stack: str) -> EnvironmentStatus | UnsetType:
    """Return a stack's environment in its API form; UNSET if it has none."""
    latest = find_latest(view, stack)
    if latest is None or latest.environment is None:
        return UNSET
    addresses = (
        address
        for service in list_services(view, stack)
        for address in list_addresses(view, service, _iter_running_node_ids(view, service))
    )
    return EnvironmentStatus(
        Name=latest.environment.Name,
        Addresses=[*dict.fromkeys(addresses)],
        ExpiresAt="" if latest.preview is None else to_api_time(latest.preview.expires_ns),
        IsBeingRemoved=(latest.preview and latest.preview.is_ending) or UNSET,
    )


def _iter_running_node_ids(view: View, service: Service) -> Iterator[str]:
    for task in view.tasks.by(service=service.id):
        if counts_as_running(task, view.nodes.get(task.node_id)):
            yield task.node_id
