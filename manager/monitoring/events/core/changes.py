"""Convert the changes of one Raft log entry into events, numbered identically on all managers."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from manager.access.core.findings import to_access_event
from manager.access.logins.core.users import to_user_event
from manager.autoscale.core.autoscaler import to_scaling_event
from manager.identity.core.keyring import to_key_event
from manager.monitoring.events.core.cursor import EventPosition
from manager.monitoring.events.core.filters import EventFilter
from manager.monitoring.events.core.updates import Update, get_hostname
from manager.reporting.object_events import ObjectEvent, to_object_event
from manager.rollouts.core.events import to_rollout_event
from manager.secrets.core.events import to_reload_event, to_version_event
from manager.secrets.core.sync_problems import to_sync_event
from manager.stacks.machine import to_stack_event
from manager.state.core.apply import StoreEvent
from manager.state.core.tables import NODES, SERVICES
from manager.state.objects.access import AccessSettings, StoredUser
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.rollout import Rollout
from manager.state.objects.secret import SyncProblem
from manager.state.objects.service import Service
from manager.state.objects.signing_key import SigningKey
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.trust.core.findings import to_policy_event, to_untrusted_event
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.cluster_events import ClusterEvent
from skep.api.types.tasks import TaskState

FindObject = Callable[[str, str], Any]
"""Returns an object by kind and id, even if it has since been removed; None if it is unknown."""

_MAX_EVENTS_PER_CHANGE = 2
_CONVERTERS: Mapping[type, Callable[[StoreEvent], ObjectEvent | None]] = {
    AccessSettings: to_access_event,
    Cluster: to_policy_event,
    SigningKey: to_key_event,
    StackRevision: to_stack_event,
    StoredUser: to_user_event,
    SyncProblem: to_sync_event,
}
"""Converters for object types that emit custom events instead of create, update and remove."""
_EXITED_STATES = (TaskState.COMPLETE, TaskState.SHUTDOWN, TaskState.FAILED)


def convert_entry(
    changes: Sequence[StoreEvent], find: FindObject, start: EventPosition, event_filter: EventFilter
) -> Iterator[Update]:
    """Yield an update for each of an entry's events that matches the filter, from `start` on."""
    for rank, change in enumerate(sorted(changes, key=lambda c: (c.kind, c.object.id))):
        subject = (
            find(SERVICES.kind, change.object.id)
            if isinstance(change.object, Rollout)
            else change.object
        )
        events = enumerate(to_object_events(change, subject), rank * _MAX_EVENTS_PER_CHANGE)
        for number, object_event in events:
            if object_event is None or EventPosition(change.version, number) < start:
                continue
            event = _to_cluster_event(object_event, subject, change.time_ns, find)
            is_hidden = event_filter.is_inherited(event, change.version)
            if not is_hidden and event_filter.matches(event, _get_labels(subject)):
                yield Update(event, EventPosition(change.version, number + 1))


def to_object_events(change: StoreEvent, subject: object) -> list[ObjectEvent | None]:
    """Return a change's events. None stands for an absent event, to keep the numbering stable.

    subject:  the changed object or, for a rollout, its service.
    """
    match change.object:
        case Task() as task:
            return [_to_task_event(task, change.old), to_reload_event(task, change.old)]
        case Rollout():
            return [to_rollout_event(subject, change)] if isinstance(subject, Service) else []
        case _ if convert := _CONVERTERS.get(type(change.object)):
            return [convert(change)]
        case _:
            detail = to_scaling_event(change) or to_version_event(change)
            return [to_object_event(change), detail or to_untrusted_event(change)]


def _to_task_event(task: Task, old: Task | None) -> ObjectEvent | None:
    """Return the event for a task's new state or error, with the state as its action."""
    status = task.status
    is_unchanged = old and old.status.State == status.State and old.status.Err == status.Err
    if is_unchanged or not task.service_id:
        return None
    spec, container = task.spec.ContainerSpec, status.ContainerStatus
    attributes = {
        "name": task.name,
        "image": spec.Image if spec else "",
        "desired": task.desired_state.value,
        "error": status.Err,
        "container": container.ContainerID if container else "",
        "exitCode": str(container.ExitCode) if container and status.State in _EXITED_STATES else "",
    }
    non_empty = {key: value for key, value in attributes.items() if value}
    return ObjectEvent("task", status.State.value, task.id, non_empty)


def _get_labels(subject: Any) -> Mapping[str, str]:
    match subject:
        case Task():
            container = subject.spec.ContainerSpec
            return {**((container and container.Labels) or {}), **subject.service_labels}
        case AccessSettings() | SigningKey() | StoredUser():
            return {}
        case StackRevision() | SyncProblem():
            return {NAMESPACE_LABEL: subject.stack} if subject.stack else {}
        case _:
            return subject.spec.Labels or {}


def _find_owner(subject: object, find: FindObject) -> str:
    if not isinstance(subject, Task):
        return get_owner(subject)
    service = find(SERVICES.kind, subject.service_id)
    return get_owner(service) if service else subject.service_labels.get(NAMESPACE_LABEL, "")


def _to_cluster_event(
    source: ObjectEvent, subject: object, time_ns: int, find: FindObject
) -> ClusterEvent:
    event = ClusterEvent(
        Type=source.Type,
        Action=source.Action,
        ID=source.ID,
        Attributes=source.Attributes,
        Stack=_find_owner(subject, find),
        TimeNano=time_ns,
    )
    match subject:
        case Task():
            return replace(
                event,
                Node=get_hostname(find(NODES.kind, subject.node_id)) if subject.node_id else "",
                NodeID=subject.node_id,
                Service=subject.service_name,
                ServiceID=subject.service_id,
            )
        case Service():
            return replace(event, Service=subject.spec.Name, ServiceID=subject.id)
        case Node():
            return replace(event, Node=get_hostname(subject), NodeID=subject.id)
        case _:
            return event
