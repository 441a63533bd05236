"""Collect the faults of the ports of a stack's tasks, for a deploy and for `skep status`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from manager.dispatcher.core.port_moves import find_former_ports
from manager.orchestrator.core.dirty import is_dirty
from manager.releases.evidence import PortFault
from manager.stacks.rules import read_revision_rules, read_rules
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.node_status import get_node_name
from manager.state.queries.targets import is_target
from manager.state.queries.task_groups import select_tasks
from skep.api.databases import is_database_server
from skep.api.first_starts import FIRST_START_LABEL
from skep.api.labels.guards import list_ports
from skep.api.labels.table.services import READINESS, ReadinessMode
from skep.api.readiness import describe_fault, is_web_server, list_client_ports, list_routed_ports
from skep.api.reasons.tasks import TaskReason
from skep.api.types.deploys.readiness import PortReport, PortState, ReadinessReport
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState
from skep.api.wire_version import supported_version
from skep.process.times import MINUTE_NS, SECOND_NS

_REPORTING_WIRE_VERSION: Final = 4
_FIRST_REPORT_TIMEOUT_NS: Final = 2 * SECOND_NS
_GRACE_NS: Final = MINUTE_NS
_WRONG_ADDRESSES: Final = (PortState.LOOPBACK, PortState.SOME_ADDRESSES)
_DEBUGGER_PORTS: Final = frozenset({2345, 5005, 5678, 9003, 9229})
"""The usual ports of Delve, Java's debugger, debugpy, Xdebug and Node's inspector."""


def find_readiness_failure(
    view: View | Transaction, revision: StackRevision, service: Service, tasks: Sequence[Task]
) -> str:
    """Return why a service's current tasks cannot take its traffic; "" if no reason is known."""
    if revision.state is DeployState.ROLLING_BACK:
        return ""
    for task in tasks:
        is_new, report = task.meta.created_ns >= revision.meta.created_ns, task.status.Readiness
        if is_new and TaskReason.NOT_READY in task.reasons:
            fault = task.status.Err
        elif (
            report
            and is_target(task)
            and (ports := find_former_ports(view, service, task, is_ingress=False))
        ):
            fault = f"it {describe_fault(report, min(ports))}"
        else:
            continue
        if not is_dirty(service, task, view.nodes.get(task.node_id)):
            return fault
    return ""


def get_report_deadline_ns(service: Service, task: Task) -> int:
    """Return until when a deploy waits for the first report on a task's ports; 0 for no wait."""
    is_awaited = task.status.Readiness is None and _list_judged_ports(service)
    return task.running_ns + _FIRST_REPORT_TIMEOUT_NS if is_awaited else 0


def list_port_faults(
    view: View | Transaction, revision: StackRevision, service: Service
) -> list[PortFault]:
    """Return the faults of a deploy's own tasks that clients cannot reach, proven faults first.

    A node fails a task only against a baseline. These faults need none, as in a first deploy.
    """
    rules, is_asked = read_revision_rules(view, revision), READINESS.is_set(service.spec.Labels)
    is_strict = rules.requires_answers or is_asked
    is_new = service.spec.Name not in revision.baseline.services
    # An existing service may work behind a proxy, and publish only a debugger's port.
    if not (is_strict or is_new) or not (is_asked or rules.fails_unreachable_services):
        return []
    tasks = [
        task
        for task in select_tasks(view, service.id, _has_fault)
        if task.meta.created_ns >= revision.meta.created_ns
        and task.spec == service.spec.TaskTemplate
    ]
    routed, proven, awaited = list_routed_ports(service.spec.Labels), [], []
    start_s = _find_slowest_start_s(view, service) if tasks else None
    for task, report, ports in _iter_reports(service, tasks):
        missing = (
            _list_missing_ports(service, ports)
            if rules.requires_ports
            else _list_loopback_ports(ports)
        )
        if wrong := [port for port in missing if port.State in _WRONG_ADDRESSES]:
            due_ns = task.running_ns + report.StartupSeconds * SECOND_NS + _GRACE_NS
            due_ns = due_ns if is_strict and not _may_be_initializing(task, report) else 0
            message = _describe(report, wrong[0])
            proven.append(PortFault(message=message, is_proven=True, due_ns=due_ns))
        elif needed := [
            port
            for port in missing
            # The node compares an existing service with its old tasks, which may lack the port too.
            if port.Port in routed
            or start_s is not None
            or (is_new and not _may_be_optional(service, report, port))
        ]:
            # Beside a task that listens, a standby replica may keep its port closed.
            due_ns = 0 if start_s is None else task.running_ns + start_s * SECOND_NS + _GRACE_NS
            message = _describe(report, needed[0])
            awaited.append(PortFault(message=message, is_proven=False, due_ns=due_ns))
    # The restart of a ready service's task, as after the loss of a node, must not hold the deploy.
    return proven if service.id in revision.ready_ids else [*proven, *awaited]


def iter_port_faults(
    view: View | Transaction, service: Service
) -> Iterator[tuple[Task, PortReport, str]]:
    """Yield each task that gets traffic and has a fault, with the port and a description."""
    if not _list_judged_ports(service):
        return
    ignores_requests = READINESS.read(service.spec.Labels) is ReadinessMode.LISTEN
    has_udp = _has_udp(service)
    for task, report, states in _iter_reports(service, view.tasks.by(service=service.id)):
        # Many files publish optional ports, such as a debugger's.
        is_in_use = has_udp or any(port.State.is_open for port in states)
        is_optional = is_in_use and not find_former_ports(view, service, task)
        for port in sorted(states, key=lambda p: is_in_use or p.State is not PortState.LOOPBACK):
            if (is_optional and port.State is PortState.CLOSED) or (
                ignores_requests and port.State >= PortState.SILENT
            ):
                continue
            if port.State.is_fault:
                yield task, port, describe_fault(report, port.Port)
                break


def describe_unproven(view: View, service: Service) -> str:
    """Return why a deployed service may be unreachable; "" if there is no doubt."""
    for _, _, fault in iter_port_faults(view, service):
        return f"it {fault}"
    for task in view.tasks.by(service=service.id) if _list_judged_ports(service) else ():
        node = view.nodes.get(task.node_id)
        if task.status.Readiness is not None or node is None or not is_target(task):
            continue
        if supported_version(node.description) < _REPORTING_WIRE_VERSION:
            return f"{get_node_name(view, node.id)} is too old to check its ports"
        if not read_rules(view, service.spec.Labels[NAMESPACE_LABEL]).stores_readiness:
            return "its ports are not checked until all managers are upgraded"
        return "its node has not seen it answer"
    return ""


def _list_judged_ports(service: Service) -> list[int]:
    spec = service.spec
    is_judged = service.job is None and READINESS.read(spec.Labels) is not ReadinessMode.OFF
    return list_client_ports(spec.Labels, list_ports(spec)) if is_judged else []


def _iter_reports(
    service: Service, tasks: Iterable[Task]
) -> Iterator[tuple[Task, ReadinessReport, list[PortReport]]]:
    """Yield each task that gets traffic, with its report and the states of the judged ports."""
    numbers = _list_judged_ports(service)
    for task in tasks:
        report = task.status.Readiness
        # An update replaces a task that has other ports.
        if report is not None and is_target(task) and task.endpoint.Ports == service.endpoint.Ports:
            yield task, report, [report.get_port(n) for n in numbers if report.is_known(n)]


def _has_fault(task: Task) -> bool:
    return task.status.Readiness is not None and task.status.Readiness.has_fault


def _has_udp(service: Service) -> bool:
    return any(port.Protocol not in ("", "tcp") for port in list_ports(service.spec))


def _list_missing_ports(service: Service, ports: Sequence[PortReport]) -> list[PortReport]:
    """Return the ports that keep clients out. They need each routed port, or any published one."""
    if routed := list_routed_ports(service.spec.Labels):
        return [port for port in ports if port.Port in routed and port.State <= PortState.SILENT]
    return [*ports] if all(port.State <= PortState.SOME_ADDRESSES for port in ports) else []


def _list_loopback_ports(ports: Sequence[PortReport]) -> list[PortReport]:
    has_open_port = any(port.State.is_open for port in ports)
    return [port for port in ports if port.State is PortState.LOOPBACK and not has_open_port]


def _find_slowest_start_s(view: View | Transaction, service: Service) -> int | None:
    """Return how long the reachable tasks of a service's spec took to start; None without any."""
    tasks = (t for t in view.tasks.by(service=service.id) if t.spec == service.spec.TaskTemplate)
    reports = _iter_reports(service, tasks)
    times_s = (
        r.StartupSeconds for _, r, ports in reports if not _list_missing_ports(service, ports)
    )
    return max(times_s, default=None)


def _may_be_optional(service: Service, report: ReadinessReport, port: PortReport) -> bool:
    """Return whether there is a sign that a new service works without a published port."""
    return port.Port in _DEBUGGER_PORTS or report.HasHealthCheck or _has_udp(service)


def _describe(report: ReadinessReport, port: PortReport) -> str:
    remedy = ", or" if port.State in _WRONG_ADDRESSES else "; if it never will,"
    return f"it {describe_fault(report, port.Port)}{remedy} set {READINESS}=off"


def _may_be_initializing(task: Task, report: ReadinessReport) -> bool:
    """Return whether a task may be running a temporary server, or may yet open another port."""
    container = task.spec.ContainerSpec
    if container is None or any(port.State is PortState.CLOSED for port in report.Ports):
        return True
    command = [*container.Command, *container.Args]
    has_new_data = FIRST_START_LABEL in task.service_labels
    is_database = is_database_server(container.Image, command, task.service_labels)
    return is_database or (has_new_data and not is_web_server(command))
