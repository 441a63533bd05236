"""Collect the faults of the ports of a stack's tasks, for a deploy and for `skep status`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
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
from skep.api.readiness import describe_fault, is_web_server, list_client_ports
from skep.api.reasons.tasks import TaskReason
from skep.api.types.readiness import PortReport, PortState, ReadinessReport
from skep.api.types.stacks import NAMESPACE_LABEL, DeployState
from skep.api.wire_version import supported_version
from skep.process.times import MINUTE_NS, SECOND_NS

_REPORTING_WIRE_VERSION: Final = 4
_FIRST_REPORT_TIMEOUT_NS: Final = 2 * SECOND_NS
_GRACE_NS: Final = MINUTE_NS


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


def iter_port_faults(
    view: View | Transaction, service: Service, is_suspect: Callable[[Task], bool] | None = None
) -> Iterator[tuple[Task, PortReport, str]]:
    """Yield each task that gets traffic and has a fault, with the port and a description.

    is_suspect:  selects the tasks to check; by default, all.
    """
    ports = _list_judged_ports(service)
    if not ports:
        return
    ignores_requests = READINESS.read(service.spec.Labels) is ReadinessMode.LISTEN
    has_udp = any(port.Protocol not in ("", "tcp") for port in list_ports(service.spec))
    tasks = (
        select_tasks(view, service.id, is_suspect)
        if is_suspect
        else view.tasks.by(service=service.id)
    )
    for task in tasks:
        report = task.status.Readiness
        if report is None or not is_target(task):
            continue
        if task.endpoint.Ports != service.endpoint.Ports:
            continue  # an update replaces it
        states = [report.get_port(number) for number in ports if report.is_known(number)]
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


def list_port_faults(
    view: View | Transaction, revision: StackRevision, service: Service
) -> list[PortFault]:
    """Return the faults of a deploy's own tasks that have a port on loopback, and no open port."""
    rules, is_asked = read_revision_rules(view, revision), READINESS.is_set(service.spec.Labels)
    is_strict = rules.requires_answers or is_asked
    # An existing service may work behind a proxy, and publish only a debugger's port.
    is_existing = not is_strict and service.spec.Name in revision.baseline.services
    if is_existing or not (is_asked or rules.fails_unreachable_services):
        return []
    faults = []
    for task, port, fault in iter_port_faults(view, service, _listens_only_on_loopback):
        report = task.status.Readiness
        if (
            report is not None
            and port.State is PortState.LOOPBACK
            and task.meta.created_ns >= revision.meta.created_ns
            and task.spec == service.spec.TaskTemplate
        ):
            due_ns = task.running_ns + report.StartupSeconds * SECOND_NS + _GRACE_NS
            due_ns = due_ns if is_strict and not _may_be_initializing(task, report) else 0
            message = f"it {fault}, or set {READINESS}=off"
            faults.append(PortFault(message=message, is_proven=True, due_ns=due_ns))
    return faults


def _listens_only_on_loopback(task: Task) -> bool:
    report = task.status.Readiness
    states = [] if report is None else [port.State for port in report.Ports]
    return PortState.LOOPBACK in states and not any(state.is_open for state in states)


def _may_be_initializing(task: Task, report: ReadinessReport) -> bool:
    """Return whether a task may be running a temporary server, or may yet open another port."""
    container = task.spec.ContainerSpec
    if container is None or any(port.State is PortState.CLOSED for port in report.Ports):
        return True
    command = [*container.Command, *container.Args]
    has_new_data = FIRST_START_LABEL in task.service_labels
    is_database = is_database_server(container.Image, command, task.service_labels)
    return is_database or (has_new_data and not is_web_server(command))
