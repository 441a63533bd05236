"""Derive a new task's readiness check from the reports on the tasks that serve.

A task gets a baseline only if it replaces tasks with another spec. A restart outside an update
therefore never fails the check, and neither does the restart of a service that has no other task.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.immediate import has_rollback_status
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.stacks import find_latest, keeps_old_behavior
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.v0_5 import READINESS_REQUESTS, UNREACHABLE_TASKS
from skep.api.behavior_changes.v0_6 import TRUNCATED_ANSWERS
from skep.api.labels.guards import list_ports
from skep.api.labels.table.services import READINESS, ReadinessMode
from skep.api.readiness import list_client_ports, list_routed_ports, map_targets
from skep.api.types.deploys.readiness import (
    ANY_PORT,
    READINESS_CHECK_LABEL,
    PortReport,
    PortState,
    ReadinessCheck,
    ReadinessReport,
)
from skep.api.types.deploys.stacks import DEFAULT_DEADLINE_NS, NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS

_MAX_COMPARED_TASKS: Final = 16
_CLOSED_WAIT_S: Final = 30
_STACK_CLOSED_WAIT_S: Final = 90


def choose_check(view: View, service: Service, *, has_rollout: bool) -> ReadinessCheck | None:
    """Return a service's check, without a baseline; None if its tasks start as with Docker."""
    spec = service.spec
    mode, stack = READINESS.read(spec.Labels), spec.Labels.get(NAMESPACE_LABEL)
    if service.job is not None or mode is ReadinessMode.OFF:
        return None
    revision = find_latest(view, stack) if stack else None
    starts_first = has_rollout or update_policy(spec, is_rollback=False).is_start_first
    is_declared = READINESS.is_set(spec.Labels)
    if not (revision or starts_first or is_declared or list_routed_ports(spec.Labels)):
        return None
    if is_exempt(view, spec, UNREACHABLE_TASKS):
        return None
    is_strict = is_declared or bool(revision and revision.defaults.includes(READINESS_REQUESTS))
    return ReadinessCheck(
        timeout_s=max(DEFAULT_DEADLINE_NS, revision.deadline_ns if revision else 0) // SECOND_NS,
        sends_requests=is_strict and mode is not ReadinessMode.LISTEN,
        # An earlier release need not open a port that only its successor uses.
        needs_all_ports=is_strict and not has_rollback_status(service),
        needs_whole_body=bool(revision and revision.defaults.includes(TRUNCATED_ANSWERS)),
        closed_wait_s=None if is_strict else _choose_closed_wait_s(view, service, revision),
    )


def is_exempt(view: View | Transaction, spec: ServiceSpec, change: BehaviorChange) -> bool:
    """Return whether an older level spares a service a check. `skep.readiness` asks for all."""
    return not READINESS.is_set(spec.Labels) and keeps_old_behavior(view, spec, change)


def _choose_closed_wait_s(view: View, service: Service, revision: StackRevision | None) -> int:
    """Return how long a closed port holds a task, if it must not fail the update.

    The release may close the port on purpose, or wait for a lock that the old task holds.
    """
    waits_s = [_STACK_CLOSED_WAIT_S if revision else _CLOSED_WAIT_S]
    if revision is not None:
        waits_s.append(revision.deadline_ns // SECOND_NS // 2)
    if (rollout := active_rollout(view, service.id)) is not None:
        waits_s.append(rollout.deadline_ns // SECOND_NS // 2)
    return min(waits_s)


def build_baseline(spec: ServiceSpec, serving: Sequence[Task]) -> ReadinessReport:
    """Return the states that all serving tasks have reached, under the port numbers of `spec`.

    The worst state counts, since a standby replica may keep its port closed.
    """
    reported = [(task, task.status.Readiness) for task in serving if task.status.Readiness]
    compared = ([pair for pair in reported if pair[1].IsSettled] or reported)[:_MAX_COMPARED_TASKS]
    ports = []
    for port in _list_compared_ports(spec):
        states = [_find_old_state(spec, port, task, report) for task, report in compared]
        if known := [state for state in states if state is not None]:
            ports.append(PortReport(port, min(known)))
    return ReadinessReport(
        Ports=tuple(ports),
        OtherPorts=tuple(sorted({port for _, report in compared for port in report.OtherPorts})),
        StartupSeconds=max((report.StartupSeconds for _, report in compared), default=0),
    )


def get_baseline(task: Task) -> ReadinessReport | None:
    """Return the baseline that a task must reach before it counts as running."""
    text = task.service_labels.get(READINESS_CHECK_LABEL)
    return None if text is None else msgspec.json.decode(text, type=ReadinessCheck).baseline


def inherit_baseline(spec: ServiceSpec, task: Task) -> ReadinessReport | None:
    """Return a task's baseline, unless it has ports that `spec` does not offer to clients."""
    baseline, ports = get_baseline(task), _list_compared_ports(spec)
    return baseline if baseline and all(port.Port in ports for port in baseline.Ports) else None


def _list_compared_ports(spec: ServiceSpec) -> list[int]:
    return list_client_ports(spec.Labels, list_ports(spec)) or [ANY_PORT]


def with_check(task: Task, check: ReadinessCheck | None) -> Task:
    """Label a task with its check, in place of any check that it has inherited."""
    is_needed = check is not None and (check.baseline is not None or check.sends_requests)
    if not is_needed and READINESS_CHECK_LABEL not in task.service_labels:
        return task
    labels = {k: v for k, v in task.service_labels.items() if k != READINESS_CHECK_LABEL}
    if is_needed:
        labels[READINESS_CHECK_LABEL] = msgspec.json.encode(check).decode()
    return replace(task, service_labels=labels)


def has_only_started(task: Task) -> bool:
    """Return whether a task's node has seen neither a health check nor an open port."""
    report = task.status.Readiness
    return report is not None and not (
        report.HasHealthCheck or any(port.State.is_open for port in report.Ports)
    )


def _find_old_state(
    spec: ServiceSpec, port: int, task: Task, report: ReadinessReport
) -> PortState | None:
    """Return the state in which a port's clients find an old task; None if it is unknown."""
    old_ports = {old.Port: old.State for old in report.Ports}
    old_targets = map_targets(task.endpoint.Spec.Ports)
    former = [old_targets.get(n) for n, new in map_targets(list_ports(spec)).items() if new == port]
    if [port] == list_routed_ports(spec.Labels)[:1]:
        former += list_routed_ports(task.service_labels)[:1]
    states = [state for number, state in old_ports.items() if number in (port, *former)]
    if port in report.OtherPorts:
        states.append(PortState.LISTENS)
    if not states and [port] == list_client_ports(spec.Labels, list_ports(spec)):
        # The only port replaces all earlier ports, but may speak another protocol.
        states = [min(state, PortState.LISTENS) for state in old_ports.values()]
    state = max(states, default=None)
    if state is None or state.is_open:
        return state
    return state if report.IsSettled and port in old_ports else None
