"""The rows of the listings that `docker` has too, with the fields and values that it prints."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import groupby

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.ids import short_id
from skep.api.references import parse_normalized
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.data.replication import ReplicationStatus
from skep.api.types.nodes import Node, TLSInfo
from skep.api.types.services import Service, ServiceStatus
from skep.api.types.tasks import Task, TaskSpec, TaskState
from skep.process.times import SECOND_NS, from_api_time

_MAX_ERROR_LENGTH = 30
_FAILED_STATES = (TaskState.FAILED, TaskState.REJECTED)
# For ages below a limit in hours: the unit, and its length in hours.
_AGE_UNITS = ((48, "hours", 1), (336, "days", 24), (1440, "weeks", 168), (17520, "months", 720))


class ServiceRow(Struct, frozen=True, kw_only=True):
    """A row of `service ls`."""

    ID: str
    Image: str
    Mode: str
    Name: str
    Ports: str
    Replicas: str


class TaskRow(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A row of a listing of tasks.

    Role: only for a replication group's members.
    Side: `stable` or `canary`; only in `skep ps`, during a rollout.
    """

    CurrentState: str
    DesiredState: str
    Error: str
    ID: str
    Image: str
    Name: str
    Node: str
    Ports: str
    Role: str = ""
    Side: str = ""


class NodeRow(Struct, frozen=True, kw_only=True):
    """A row of `node ls`."""

    Availability: str
    EngineVersion: str
    Hostname: str
    ID: str
    ManagerStatus: str
    Self: bool
    Status: str
    TLSStatus: str


def split_numbers(name: str) -> list[str | int]:
    """Return a sort key under which `web.2` comes before `web.10`."""
    parts = re.split(r"([0-9]{1,30})", name)
    return [int(part) if index % 2 else part for index, part in enumerate(parts)]


def format_age(api_time: str, now_ns: int) -> str:
    """Return the time since a timestamp, such as `About a minute ago`."""
    seconds = (now_ns - from_api_time(api_time)) // SECOND_NS
    hours = (seconds + 1800) // 3600
    if seconds < 60:
        text = {0: "Less than a second", 1: "1 second"}.get(max(seconds, 0), f"{seconds} seconds")
    elif seconds < 3600:
        text = "About a minute" if seconds < 120 else f"{seconds // 60} minutes"
    elif hours == 1:
        text = "About an hour"
    else:
        texts = (f"{hours // size} {unit}" for limit, unit, size in _AGE_UNITS if hours < limit)
        text = next(texts, f"{hours // 8760} years")
    return f"{text} ago"


def build_service_row(service: Service) -> ServiceRow:
    """Return the row of a service that was listed with its status."""
    spec, status = service.Spec, service.ServiceStatus or ServiceStatus()
    mode, replicas = "replicated", f"{status.RunningTasks}/{status.DesiredTasks}"
    if spec.Mode.Global is not None:
        mode = "global"
    elif (job := spec.Mode.ReplicatedJob) is not None:
        mode = "replicated job"
        replicas += f" ({status.CompletedTasks}/{job.TotalCompletions or 0} completed)"
    elif spec.Mode.GlobalJob is not None:
        mode, total = "global job", status.DesiredTasks + status.CompletedTasks
        replicas += f" ({status.CompletedTasks}/{total} completed)"
    placement = spec.TaskTemplate.Placement
    if placement is not None and placement.MaxReplicas and not mode.startswith("global"):
        replicas += f" (max {placement.MaxReplicas} per node)"
    return ServiceRow(
        ID=short_id(service.ID),
        Image=_format_image(spec.TaskTemplate, should_truncate=True),
        Mode=mode,
        Name=spec.Name,
        Ports=", ".join(_format_port_ranges(service.Endpoint.Ports)),
        Replicas=replicas,
    )


class TaskNotes(Struct, frozen=True):
    """The details that `skep ps` adds to Docker's listing.

    ports:  the ports of the routing mesh, by service id.
    sides:  the side of a rollout, by task id.
    """

    ports: Mapping[str, Sequence[PortConfig]]
    sides: Mapping[str, str]


def is_current(task: Task) -> bool:
    """Return whether a task runs, or is about to."""
    return task.Status.State is TaskState.RUNNING or (
        task.Status.State < TaskState.RUNNING and task.DesiredState <= TaskState.COMPLETE
    )


def select_current_tasks(tasks: Iterable[Task]) -> list[Task]:
    """Return the current tasks, and the failure that has left a slot without a running task."""
    slots: dict[tuple[str, int | str], list[Task]] = defaultdict(list)
    for task in sorted(tasks, key=lambda task: -from_api_time(task.CreatedAt)):
        slots[task.ServiceID, task.Slot or task.NodeID].append(task)
    selected: list[Task] = []
    for slot in slots.values():
        selected += filter(is_current, slot)
        if all(task.Status.State is not TaskState.RUNNING for task in slot):
            last = next((task for task in slot if not is_current(task)), None)
            selected += [last] if last and last.Status.State in _FAILED_STATES else []
    return selected


def build_task_rows(
    tasks: Iterable[Task],
    names: Mapping[str, str],
    now_ns: int,
    *,
    should_truncate: bool,
    notes: TaskNotes | None = None,
) -> list[TaskRow]:
    """Return the rows of tasks by slot, newest first. `names` maps service and node ids."""
    newest_first = sorted(tasks, key=lambda task: -from_api_time(task.CreatedAt))
    rows = [_build_task_row(task, names, now_ns, should_truncate) for task in newest_first]
    if notes is not None:
        rows = [_add_notes(row, task, notes) for row, task in zip(rows, newest_first, strict=True)]
    return sorted(rows, key=lambda row: split_numbers(row.Name))


def indent_earlier_tasks(rows: Sequence[TaskRow], *, spares_running: bool = False) -> list[TaskRow]:
    """Mark each row that follows a newer task of its slot."""
    return [
        replace(row, Name=f" \\_ {row.Name}")
        if index
        and rows[index - 1].Name == row.Name
        and not (spares_running and row.DesiredState == "Running")
        else row
        for index, row in enumerate(rows)
    ]


def build_node_row(node: Node, own_id: str, cluster_tls: TLSInfo | None) -> NodeRow:
    """Return the row of a node. `own_id` is the id of the node that the client is connected to."""
    manager, tls = node.ManagerStatus, node.Description.TLSInfo
    tls_status = "Ready" if tls == cluster_tls else "Needs Rotation"
    role = "" if manager is None else "leader" if manager.Leader else manager.Reachability
    return NodeRow(
        Availability=node.Spec.Availability.capitalize(),
        EngineVersion=node.Description.Engine.EngineVersion,
        Hostname=node.Description.Hostname,
        ID=node.ID,
        ManagerStatus=role.capitalize(),
        Self=own_id == node.ID,
        Status=node.Status.State.capitalize(),
        TLSStatus="Unknown"
        if cluster_tls is None or TLSInfo() in (tls, cluster_tls)
        else tls_status,
    )


def _build_task_row(
    task: Task, names: Mapping[str, str], now_ns: int, should_truncate: bool
) -> TaskRow:
    status, error = task.Status, task.Status.Err
    if should_truncate and len(error) > _MAX_ERROR_LENGTH:
        error = f"{error[: _MAX_ERROR_LENGTH - 1]}…"
    age = format_age(status.Timestamp, now_ns).lower()
    ports = status.PortStatus.Ports
    return TaskRow(
        CurrentState=f"{status.State.value.capitalize()} {age}",
        DesiredState=task.DesiredState.value.capitalize(),
        Error=f'"{error}"' if error else "",
        ID=short_id(task.ID) if should_truncate else task.ID,
        Image=_format_image(task.Spec, should_truncate=should_truncate),
        Name=f"{names.get(task.ServiceID, task.ServiceID)}.{task.Slot or task.NodeID}",
        Node=names.get(task.NodeID, task.NodeID),
        Ports=",".join(f"*:{p.PublishedPort}->{p.TargetPort}/{p.Protocol}" for p in ports),
        Role=_format_role(status.Replication),
    )


def _add_notes(row: TaskRow, task: Task, notes: TaskNotes) -> TaskRow:
    if not is_current(task):
        return row
    is_running = task.Status.State is TaskState.RUNNING
    ports = _format_port_ranges(notes.ports.get(task.ServiceID, ()) if is_running else ())
    return replace(
        row, Ports=",".join(filter(None, (*ports, row.Ports))), Side=notes.sides.get(task.ID, "")
    )


def _format_role(status: ReplicationStatus | None) -> str:
    return "" if status is None else f"{status.Role}{' (synced)' if status.IsSynced else ''}"


def _format_image(spec: TaskSpec, *, should_truncate: bool) -> str:
    """Return a task's image; truncated, without its digest if it has a tag."""
    image = "" if spec.ContainerSpec is None else spec.ContainerSpec.Image
    with suppress(InvalidArgument):
        reference = parse_normalized(image)
        if should_truncate and reference.tag:
            return f"{reference.familiar_name}:{reference.tag}"
    return image


def _format_port_ranges(ports: Sequence[PortConfig]) -> Iterable[str]:
    """Yield the ports of the routing mesh, with consecutive ports as `*:80-82->80-82/tcp`."""
    ingress = [port for port in ports if port.PublishMode == "ingress"]
    ingress.sort(key=lambda port: (port.Protocol, port.PublishedPort))
    runs: list[list[PortConfig]] = []
    for _, same_protocol in groupby(ingress, key=lambda port: port.Protocol):
        last = None
        for port in same_protocol:
            if (
                last is None
                or port.PublishedPort != last.PublishedPort + 1
                or port.TargetPort - last.TargetPort not in (0, 1)
            ):
                runs.append([])
            runs[-1].append(last := port)
    for run in runs:
        published = _format_range(run[0].PublishedPort, run[-1].PublishedPort)
        target = _format_range(run[0].TargetPort, run[-1].TargetPort)
        yield f"*:{published}->{target}/{run[0].Protocol}"


def _format_range(first: int, last: int) -> str:
    return str(first) if first == last else f"{first}-{last}"
