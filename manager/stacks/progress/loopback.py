"""Hold a deploy while a new task listens only on loopback.

A node fails a task only against a baseline. This rule needs none, so it covers a first deploy.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from manager.stacks.progress.readiness import iter_port_faults
from manager.stacks.rules import read_revision_rules
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from skep.api.databases import is_database_server
from skep.api.first_starts import FIRST_START_LABEL
from skep.api.labels.table.services import READINESS
from skep.api.readiness import is_web_server
from skep.api.types.readiness import PortState, ReadinessReport
from skep.process.times import MINUTE_NS, SECOND_NS

_GRACE_NS: Final = MINUTE_NS


class LoopbackFault(Struct, frozen=True):
    """The fault of an unreachable task. It fails the deploy at `due_ns`; if 0, at the deadline."""

    message: str
    due_ns: int


def find_loopback_fault(
    view: View | Transaction, revision: StackRevision, service: Service
) -> LoopbackFault | None:
    """Return the fault of a deploy's own task that has a port on loopback, and no open port."""
    rules, is_asked = read_revision_rules(view, revision), READINESS.is_set(service.spec.Labels)
    is_strict = rules.requires_answers or is_asked
    # An existing service may work behind a proxy, and publish only a debugger's port.
    is_existing = not is_strict and service.spec.Name in revision.baseline.services
    if is_existing or not (is_asked or rules.fails_unreachable_services):
        return None
    for task, port, fault in iter_port_faults(view, service, _listens_only_on_loopback):
        report = task.status.Readiness
        if (
            report is not None
            and port.State is PortState.LOOPBACK
            and task.meta.created_ns >= revision.meta.created_ns
            and task.spec == service.spec.TaskTemplate
        ):
            due_ns = task.running_ns + report.StartupSeconds * SECOND_NS + _GRACE_NS
            return LoopbackFault(
                f"it {fault}, or set {READINESS}=off",
                due_ns if is_strict and not _may_be_initializing(task, report) else 0,
            )
    return None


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
