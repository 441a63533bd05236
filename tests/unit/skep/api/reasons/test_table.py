"""Today's messages state the intended reasons, and no other code decides on a message's text."""

import ast
from pathlib import Path

import pytest

from agent.executor.interface import ExitStatus
from agent.tasks.controller import NonZeroExit
from manager.orchestrator.core import blocked_update
from manager.orchestrator.core.enforcer import CONSTRAINTS_NOT_MET
from manager.scheduler.core import filters
from manager.state.queries import node_status, rollouts
from skep.api.cluster_errors import StaleVersion
from skep.api.errors import NoSpaceLeft
from skep.api.reasons.errors import ErrorReason, parse_error_message
from skep.api.reasons.nodes import NodeReason, parse_node_message
from skep.api.reasons.tasks import TaskReason, parse_task_error, parse_task_status
from skep.api.reasons.updates import (
    DeployReason,
    RolloutReason,
    UpdateReason,
    parse_deploy_reason,
    parse_rollout_reason,
    parse_update_message,
)
from skep.api.swarm_errors import CutOffManagerLeaves, ManagerRequired
from skep.api.types import tasks
from skep.api.types.deploys.stacks import ABORTED_BY
from skep.api.types.services import UpdateStatus
from skep.api.types.swarm import MANAGER_TIMEOUT_MESSAGE

ROOT = Path(__file__).parents[5]
T, N, R, E, U = TaskReason, NodeReason, RolloutReason, ErrorReason, UpdateReason


def explain(kind):
    return f"no suitable node ({kind.reason.format(nodes='2 nodes')})"


MESSAGES = [
    (parse_task_error, "", set()),
    (parse_task_error, tasks.PASSWORD_PENDING, {T.PASSWORD_NOT_SET}),
    (parse_task_error, tasks.PASSWORD_REFUSED, {T.PASSWORD_NOT_SET, T.PASSWORD_REFUSED}),
    (parse_task_error, tasks.UNHEALTHY, {T.FAILS_HEALTH_CHECK, T.UNHEALTHY}),
    (parse_task_error, NonZeroExit(ExitStatus(1)).message, set()),
    (parse_task_error, NonZeroExit(ExitStatus(1), tasks.UNHEALTHY).message, {T.UNHEALTHY}),
    (
        parse_task_error,
        NonZeroExit(ExitStatus(137, tasks.OUT_OF_MEMORY)).message,
        {T.OUT_OF_MEMORY},
    ),
    (parse_task_error, f"task: {tasks.NODE_RESTARTED}", {T.NODE_RESTARTED}),
    (parse_task_error, f"db: {tasks.CREDENTIALS_EXPIRED}", {T.CREDENTIALS_EXPIRED}),
    (parse_task_error, tasks.PULL_STALLED_PREFIX, {T.WAITS, T.PULL_STALLED, T.IMAGE_UNAVAILABLE}),
    (parse_task_error, CONSTRAINTS_NOT_MET, {T.CONSTRAINTS_NOT_MET}),
    (parse_task_error, NoSpaceLeft("/data").message, {T.DISK_FULL}),
    (parse_task_error, explain(filters.ResourceFilter), {T.NO_CAPACITY}),
    (parse_task_error, explain(filters.HostPortFilter), {T.NO_CAPACITY}),
    (parse_task_error, explain(filters.MaxReplicasFilter), {T.NO_CAPACITY}),
    (parse_task_error, explain(filters.VolumeStateFilter), {T.NO_CAPACITY}),
    (parse_task_error, explain(filters.PartitionFilter), {T.NODE_PARTITIONED}),
    (parse_node_message, node_status.HEARTBEAT_FAILURE, set()),
    (parse_node_message, node_status.HEARTBEAT_FAILURE_UNKNOWN, set()),
    (parse_node_message, node_status.PAUSED_MESSAGE, set()),
    (parse_node_message, node_status.DISK_FAULT_MESSAGE, {N.DISK_FAULT}),
    (parse_node_message, node_status.LEADER_CHANGED_MESSAGE, {N.LEADER_CHANGED}),
    (parse_node_message, node_status.DISCONNECTED_MESSAGE, {N.DISCONNECTED}),
    (parse_node_message, node_status.UNREACHABLE_MESSAGE, {N.DISCONNECTED, N.UNREACHABLE}),
    (parse_node_message, node_status.LOST_MESSAGE, {N.LOST}),
    (parse_node_message, node_status.LOST_AND_UNREACHABLE_MESSAGE, {N.LOST, N.UNREACHABLE}),
    (parse_node_message, node_status.OVERLOADED_MESSAGE, {N.OVERLOADED}),
    (parse_rollout_reason, rollouts.AWAITING_PROMOTION, {R.AWAITING_PROMOTION}),
    (parse_rollout_reason, rollouts.MANUAL_PAUSE, {R.MANUAL_PAUSE}),
    (parse_rollout_reason, rollouts.NO_REPLICAS, {R.NO_CAPACITY}),
    (parse_rollout_reason, rollouts.NO_NODES, {R.NO_CAPACITY}),
    (parse_rollout_reason, rollouts.WAITING_FOR_REQUESTS, {R.WAITING_FOR_REQUESTS}),
    (parse_rollout_reason, rollouts.WAITING_FOR_RELEASE, {R.WAITING_FOR_RELEASE}),
    (parse_rollout_reason, f"{rollouts.WAITING_FOR_DEPENDENCY} db", {R.WAITING_FOR_DEPENDENCY}),
    (parse_rollout_reason, rollouts.TOO_FEW_REQUESTS, {R.TOO_FEW_REQUESTS}),
    (
        parse_rollout_reason,
        f"{rollouts.TOO_FEW_REQUESTS} {rollouts.UNDECIDED_CONNECTIONS}",
        {R.TOO_FEW_REQUESTS, R.UNDECIDED_CONNECTIONS},
    ),
    (parse_rollout_reason, rollouts.SMOKE_TEST, set()),
    (parse_update_message, blocked_update.format_blocked_reason("full"), {U.BLOCKED}),
    (
        parse_update_message,
        blocked_update.format_blocked_reason(blocked_update.STRANDED_REASON),
        {U.BLOCKED, U.STRANDED},
    ),
    (parse_update_message, blocked_update.format_wait_reason("web.1", "full"), {U.TASK_WAITS}),
    (parse_deploy_reason, f"{ABORTED_BY}a client", {DeployReason.ABORTED}),
    (parse_error_message, ManagerRequired().message, {E.NOT_A_MANAGER}),
    (parse_error_message, StaleVersion().message, {E.OUT_OF_SEQUENCE}),
    (parse_error_message, CutOffManagerLeaves().message, {E.MANAGER_CUT_OFF}),
    (parse_error_message, "unauthorized: authentication required", {E.REGISTRY_DENIED}),
    (parse_error_message, MANAGER_TIMEOUT_MESSAGE, {E.MANAGER_TIMEOUT}),
]


@pytest.mark.parametrize(("parse", "message", "expected"), MESSAGES)
def test_message_states_its_reasons(parse, message, expected):
    assert parse(message) == expected


def test_status_has_the_reasons_of_its_message_and_its_error():
    status = tasks.TaskStatus(Message=tasks.LEASE_EXPIRING, Err=tasks.CREDENTIALS_EXPIRED)

    assert parse_task_status(status) == {T.LEASE_EXPIRING, T.CREDENTIALS_EXPIRED}


@pytest.mark.parametrize(("state", "reason"), [("updating", "full"), ("paused", "")])
def test_only_a_running_update_is_blocked(state, reason):
    status = UpdateStatus(State=state, Message="a text; blocked: full")

    assert blocked_update.get_blocked_reason(status) == reason


def is_message(node):
    return isinstance(node, ast.Attribute) and node.attr in ("Err", "Message", "message")


def is_fixed_text(node):
    if isinstance(node, ast.Tuple):
        return any(map(is_fixed_text, node.elts))
    name = getattr(node, "id", "") or getattr(node, "attr", "")
    is_literal = isinstance(node, ast.Constant) and isinstance(node.value, str) and node.value
    return name.isupper() or is_literal


def list_comparisons(source):
    """Return the lines that compare a message with a literal or a constant."""
    lines = []
    for node in ast.walk(ast.parse(source)):
        operands = []
        if isinstance(node, ast.Compare):
            operands = [node.left, *node.comparators]
        elif getattr(getattr(node, "func", None), "attr", "") in TEXT_TESTS:
            operands = [node.func.value, *node.args]
        if any(map(is_message, operands)) and any(map(is_fixed_text, operands)):
            lines.append(node.lineno)
    return lines


TEXT_TESTS = ("startswith", "endswith", "match", "search", "fullmatch")


def test_neither_manager_nor_client_compares_a_message():
    example = 'a.Err == "x"\n"x" in e.message\ns.Message.endswith(X)\nRE.match(a.Err)\na.Err == b'
    assert list_comparisons(example) == [1, 2, 3, 4]
    paths = [*(ROOT / "manager").rglob("*.py"), *(ROOT / "skep/client").rglob("*.py")]
    sources = {path: path.read_text() for path in paths}

    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for path, source in sources.items()
        if any(name in source for name in (".Err", ".Message", ".message"))
        for line in list_comparisons(source)
    ]

    assert found == []
