"""Find a service's *exposed* volumes: local volumes with no claim to pin its tasks to a node."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from manager.inventory.core.locations import VolumeCopy, locate_slot_copies
from manager.inventory.core.mounts import VolumeMount, list_service_mounts
from manager.orchestrator.claims.core.consumers import is_volume_protected
from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.slots import is_global
from manager.scheduler.core.scopes import may_run_on
from manager.state.core.query import View
from manager.state.core.tables import slot_key
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.scopes import find_scope
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.nodes import NodeAvailability, has_engine
from skep.api.types.tasks import TaskState


def list_exposed_mounts(
    state: View | Transaction, service: Service, slot: int = 1
) -> list[VolumeMount]:
    """Return a slot's mounts of local volumes that have no claim and are not caches."""
    if service.is_removed or is_global(service) or is_stateful(service.spec):
        return []
    return [
        mount
        for mount in list_service_mounts(service, slot)
        if mount.storage is VolumeStorage.LOCAL
        and _is_local_on_nodes(state, mount.name)
        and not is_volume_protected(state, service, mount.name, slot)
    ]


def list_exposed_volumes(state: View | Transaction, service: Service, slot: int = 1) -> list[str]:
    """Return the names of the exposed volumes that a slot writes to."""
    mounts = list_exposed_mounts(state, service, slot)
    return [*dict.fromkeys(mount.name for mount in mounts if mount.is_writable)]


def list_slot_volume_copies(
    state: View | Transaction, service: Service, slot: int, name: str
) -> list[VolumeCopy]:
    """Return the copies of a volume that hold a slot's data, most recently used first.

    If several slots use the same volume name, only copies used by this slot's tasks count.
    """
    tasks = state.tasks.by(slot=slot_key(service.id, slot))
    is_sole_consumer = get_replicas(service.spec) <= 1 or all(
        mount.name != name for mount in list_service_mounts(service, slot + 1)
    )
    return [
        copy
        for copy in locate_slot_copies(state, get_owner(service), name, tasks)
        if copy.is_local and (copy.used_ns or (is_sole_consumer and copy.is_reported))
    ]


def find_sole_eligible_node(state: View | Transaction, service: Service) -> str | None:
    """Return a service's only eligible node; "" if it has none, and None if it has several."""
    nodes = [*islice(_iter_eligible_nodes(state, service), 2)]
    return None if len(nodes) > 1 else "".join(node.id for node in nodes)


def is_live(task: Task) -> bool:
    """Return whether a task is assigned to a node, and is running or about to run."""
    return bool(task.node_id) and task.desired_state <= TaskState.COMPLETE and not task.ended_ns


def _iter_eligible_nodes(state: View | Transaction, service: Service) -> Iterator[Node]:
    scope = find_scope(state, service)
    for node in state.nodes.scan():
        if (
            node.spec.Availability != NodeAvailability.DRAIN
            and has_engine(node.description)
            and meets_constraints(service, node)
            and (scope is None or may_run_on(scope, node))
        ):
            yield node


def _is_local_on_nodes(state: View | Transaction, name: str) -> bool:
    """Return whether a volume is local, rather than pre-created on shared or plugin storage."""
    volume = state.unfiltered.node_volumes.find(volume=name)
    return volume is None or volume.storage == VolumeStorage.LOCAL
