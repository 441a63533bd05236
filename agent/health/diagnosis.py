"""Diagnose the node's problems for `skep doctor`, without the help of a manager."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from agent.health.monitor import HealthMonitor
from agent.host.core.addresses import split_host_port
from agent.swarm.core.swarm_status import ManagerPhase, SwarmStatus
from agent.swarm.node import SwarmNode
from skep.api.errors import SkepError, Unavailable
from skep.api.path_remedies import REASON_BY_FAULT, describe_remedy
from skep.api.remedies import NodeFault
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport, NodeProblem
from skep.process.clock import Clock
from skep.process.tasks import wait_first

_TIMEOUT_S: Final = 3.0
_SLEEP_STEP_S: Final = 0.5
_MAX_LISTED_PEERS: Final = 3


class NoAnswer(Unavailable):
    """A probe has timed out."""

    def __init__(self) -> None:
        super().__init__("no answer")


@dataclass(frozen=True, slots=True, kw_only=True)
class DiagnosisEnv:
    """The node state and the connectivity check that a diagnosis needs.

    address:            the address of this node's overlay tunnel endpoint.
    manager_addresses:  host:port of the other managers.
    check_port:         raises SkepError unless host:port accepts a connection.
    session_error:      why the node has no session with the leader, or "" if it has one.
    is_refused:         the managers refuse the node, as after its removal.
    remedy:             what the operator must do about that.
    """

    health: HealthMonitor
    clock: Clock
    address: str
    manager_addresses: Sequence[str]
    check_port: Callable[[str], Awaitable[None]]
    session_error: str
    is_refused: bool
    remedy: str = ""


async def diagnose_node(
    node: SwarmNode, clock: Clock, *, should_probe_paths: bool
) -> list[NodeProblem]:
    """Return the problems detected on a node, even if no manager is reachable."""
    health, link = node.components.get(HealthMonitor), node.link_status
    is_connected = node.status.has_session and health.is_receiving_changes()
    env = DiagnosisEnv(
        health=health,
        clock=clock,
        address=node.data_path_address,
        manager_addresses=link.manager_addresses,
        check_port=link.check_port,
        session_error="" if is_connected else link.last_error,
        is_refused=link.is_refused,
        remedy=node.remedy if link.is_refused else "",
    )
    problems = await diagnose(env, should_probe_paths=should_probe_paths)
    if env.is_refused:
        return problems
    named_ids = [path.node_id for path in health.build_report().broken_paths]
    return [*problems, *health.list_unreachable_peers(named_ids)]


async def diagnose(env: DiagnosisEnv, *, should_probe_paths: bool) -> list[NodeProblem]:
    """Return the node's problems, including any manager that it cannot connect to.

    If `should_probe_paths` is set, the network paths to other nodes are probed first.
    """
    async with asyncio.TaskGroup() as group:
        checks = [group.create_task(_check_manager(env, a)) for a in env.manager_addresses]
        report = await env.health.probe() if should_probe_paths else env.health.build_report()
    problems = [problem for check in checks for problem in check.result()]
    if env.session_error:
        message = f"it has no session with the leader, and gets no changes: {env.session_error}"
        problems.append(NodeProblem(reason="no-session", message=message, remedy=env.remedy))
    if env.is_refused:  # the other nodes shut it out, so no open port would repair its tunnels
        return [*problems, *report.problems]
    return [
        *problems,
        *describe_broken_paths(report, env.address, env.health.hostnames),
        *report.problems,
    ]


def describe_broken_paths(
    report: HealthReport, own_address: str, hostnames: Mapping[str, str]
) -> list[NodeProblem]:
    """Group the broken network paths to peers by remedy, and return one problem per group."""
    groups: dict[tuple[str, str], list[BrokenPath]] = {}
    for path in report.broken_paths:
        groups.setdefault((REASON_BY_FAULT[path.fault], describe_remedy(path)), []).append(path)
    problems = []
    for (reason, remedy), paths in groups.items():
        peers = ", ".join(
            f"{hostnames.get(path.node_id, f'node {path.node_id}')} ({path.address})"
            for path in paths[:_MAX_LISTED_PEERS]
        )
        if (other_count := len(paths) - _MAX_LISTED_PEERS) > 0:
            peers += f" and {'at least ' if report.has_more_paths else ''}{other_count} more"
        message = f"this node ({own_address}) cannot reach {peers}: {remedy}"
        problems.append(NodeProblem(reason=reason, message=message))
    return problems


def describe_stopped_manager(status: SwarmStatus, remedy: str) -> list[NodeProblem]:
    """Return a problem if the node's manager has stopped after an error, or was removed."""
    is_absent = status.manager is ManagerPhase.ABSENT
    has_unusable_state = status.fault is NodeFault.MANAGER_STATE  # it may wait for an unlock again
    if status.error and status.manager is ManagerPhase.STARTING:
        message = f"its own manager has stopped, and is started again: {status.error}"
    elif status.error and status.is_manager and (is_absent or has_unusable_state):
        message = f"it has the role of a manager, but no manager is running on it: {status.error}"
    else:
        return []
    return [NodeProblem(reason="manager-stopped", message=message, remedy=remedy)]


async def _check_manager(env: DiagnosisEnv, address: str) -> list[NodeProblem]:
    try:
        await wait_first(env.check_port(address), raise_after(env.clock))
    except SkepError as error:
        _, port = split_host_port(address, 0)
        message = (
            f"this node cannot reach the manager at {address} ({error.message}): check that it "
            f"runs, and open TCP port {port} to it"
        )
        return [NodeProblem(reason="manager-unreachable", message=message)]
    return []


async def raise_after(clock: Clock, timeout_s: float = _TIMEOUT_S) -> None:
    """Raise NoAnswer after a timeout.

    The wait is split into short sleeps, so that a stall of this process cannot use up the timeout.
    """
    for _ in range(round(timeout_s / _SLEEP_STEP_S)):
        await clock.sleep(_SLEEP_STEP_S)
    raise NoAnswer
