"""Find an object by id, name or id prefix, and get the single cluster object."""

from __future__ import annotations

from typing import TypeVar

from manager.state.core.query import Rows
from manager.state.core.table_types import Table
from manager.state.core.tables import SERVICES, TASKS
from manager.state.objects.cluster import Cluster
from manager.state.objects.meta import StoredObject
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.cluster_errors import AmbiguousRef, NoSuchService
from skep.api.swarm_errors import ManagerNotReady

T = TypeVar("T", bound=StoredObject)


def resolve(table: Table[T], rows: Rows[T], ref: str) -> T:
    """Return the object for a reference. Errors: a NotFound subclass, AmbiguousRef."""
    matches = rows.lookup(ref)
    if not matches:
        raise table.not_found(ref)
    if len(matches) > 1:
        raise AmbiguousRef(table.kind, ref, len(matches))
    return matches[0]


def resolve_service(rows: Rows[Service], ref: str) -> Service:
    """Return the service with this id, name or id prefix, unless it was removed.

    Errors:  NoSuchService, AmbiguousRef.
    """
    service = resolve(SERVICES, rows, ref)
    if service.is_removed:
        raise NoSuchService(ref)
    return service


def get_cluster(rows: Rows[Cluster]) -> Cluster:
    """Return the cluster object. Errors: ManagerNotReady before this manager has received it."""
    for cluster in rows:
        return cluster
    raise ManagerNotReady


def resolve_task(rows: Rows[Task], ref: str) -> Task:
    """Return the task with this id, full name (as `docker ps` shows it) or id prefix.

    Errors:  NoSuchTask, AmbiguousRef.
    """
    # A full name has the form `service.slot.id`, so it ends with the task id.
    task = rows.get(ref.rpartition(".")[2])
    return task if task is not None and task.name == ref else resolve(TASKS, rows, ref)
