"""A node's health report: its broken network paths to other nodes, and its local problems.

A node sends its report to the leader after every change, and repeats it every few seconds. A
healthy node's report is empty.
"""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.remedies import MAX_REMEDY_LENGTH
from skep.process.printable import sanitize_line

MAX_REPORT_BYTES: Final = 256 * 1024
MIN_LINK_MTU: Final = 1000
"""The lowest link MTU that overlay networks adapt to. It limits the harm of a bad measurement."""
MAX_BROKEN_PATHS: Final = 64
DISK_FAILED: Final = "disk-failed"
DISK_HUNG: Final = "disk-hung"
_MAX_NETWORKS: Final = 32
_MAX_PROBLEMS: Final = 16
_MAX_TASK_PROBLEMS: Final = 128
_MAX_TARGET_LENGTH: Final = 200
_MAX_ID_LENGTH: Final = 64
_MAX_MESSAGE_LENGTH: Final = 450
_REASON: Final = re.compile(r"[a-z][a-z0-9-]{0,39}")


class PathFault(StrEnum):
    """The failure mode of a network path, as detected by probes."""

    SILENT = "silent"  # neither the tunnel nor the peer's machine answers
    BLOCKED = "blocked"  # the machine answers, but the tunnel does not
    LOSES_LARGE_PACKETS = "loses-large-packets"
    LOSSY = "lossy"  # at least 25% of round trips fail

    @property
    def is_closed(self) -> bool:
        """Whether the path carries no packets at all."""
        return self in (PathFault.SILENT, PathFault.BLOCKED)


class BrokenPath(Struct, frozen=True, kw_only=True):
    """A tunnel to another node that fails its probes.

    address:     the address of the peer's machine, also if the tunnel is inside WireGuard.
    port:        the UDP port between the machines. Outside WireGuard, an encrypted path uses ESP.
    network_ids: the networks that the reporting node shares with the peer over this path.
    mtu_bytes:   the largest tunnel packet that arrives, without WireGuard's headers; 0 if unknown.
    """

    node_id: str
    address: str
    fault: PathFault
    port: int
    is_encrypted: bool = False
    network_ids: tuple[str, ...] = ()
    mtu_bytes: int = 0
    is_wireguard: bool = False


class NodeProblem(Struct, frozen=True, kw_only=True):
    """A fault of the node itself.

    reason:  a stable, machine-readable code, such as "disk-full".
    message: the problem and its remedy. It omits volatile numbers, so the report stays stable.
    remedy:  the text of `describe_remedy`, which stays whole if the message is shortened.
    """

    reason: str
    message: str
    is_error: bool = True
    remedy: str = ""


class TaskFault(StrEnum):
    """A resource that a running task lacks. The values are the reasons of `skep status`."""

    VOLUME_FULL = "volume-full"
    VOLUME_LOW = "volume-low"
    OUT_OF_MEMORY = "out-of-memory"


class TaskProblem(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A fault of a running task.

    fault:     a `TaskFault`. The leader ignores others, which a later release may send.
    since_ns:  when the shortage began, or the last process was killed, on the node's clock.
    target:    the mount's path in the container. Its file system has `size_bytes`.
    """

    task_id: str
    fault: str
    since_ns: int
    target: str = ""
    size_bytes: int = 0
    is_low_on_inodes: bool = False


class HealthReport(Struct, frozen=True, kw_only=True):
    """All of a node's current faults. `has_more_paths` is set if `broken_paths` is truncated.

    link_mtu_bytes is not a fault: it is the node's lowest link MTU if below 1500 bytes, else 0.
    silent_node_ids are the peers to which all paths fail now, without the delay of `broken_paths`.
    """

    broken_paths: tuple[BrokenPath, ...] = ()
    problems: tuple[NodeProblem, ...] = ()
    has_more_paths: bool = False
    link_mtu_bytes: int = 0
    task_problems: tuple[TaskProblem, ...] = ()
    silent_node_ids: tuple[str, ...] = ()


def sanitize_report(report: HealthReport) -> HealthReport:
    """Sort and truncate a report, and sanitize its text for display in a terminal."""
    paths = sorted(report.broken_paths, key=lambda path: (path.node_id, path.is_encrypted))
    problems = sorted(set(report.problems), key=lambda p: (not p.is_error, p.reason, p.message))
    if len(problems) > _MAX_PROBLEMS:
        message = f"it has {len(problems)} problems, too many to list"
        notice = NodeProblem(reason="incomplete", message=message, is_error=False)
        problems = [*problems[: _MAX_PROBLEMS - 1], notice]
    task_problems = sorted(
        report.task_problems, key=lambda p: (p.fault != TaskFault.VOLUME_FULL, p.task_id, p.target)
    )
    return replace(
        report,
        task_problems=tuple(map(_sanitize_task_problem, task_problems[:_MAX_TASK_PROBLEMS])),
        broken_paths=tuple(map(_sanitize_path, paths[:MAX_BROKEN_PATHS])),
        problems=tuple(map(_sanitize_problem, problems)),
        silent_node_ids=tuple(map(_sanitize_id, sorted(report.silent_node_ids)[:MAX_BROKEN_PATHS])),
        has_more_paths=report.has_more_paths or len(paths) > MAX_BROKEN_PATHS,
    )


def _sanitize_path(path: BrokenPath) -> BrokenPath:
    return replace(
        path,
        node_id=_sanitize_id(path.node_id),
        address=_sanitize_id(path.address),
        network_ids=tuple(map(_sanitize_id, sorted(path.network_ids)[:_MAX_NETWORKS])),
    )


def _sanitize_id(text: str) -> str:
    return text if len(text) <= _MAX_ID_LENGTH and text.isprintable() else "?"


def _sanitize_problem(problem: NodeProblem) -> NodeProblem:
    return replace(
        problem,
        reason=problem.reason if _REASON.fullmatch(problem.reason) else "node-problem",
        message=sanitize_line(problem.message, _MAX_MESSAGE_LENGTH),
        remedy=sanitize_line(problem.remedy, MAX_REMEDY_LENGTH),
    )


def _sanitize_task_problem(problem: TaskProblem) -> TaskProblem:
    return replace(
        problem,
        task_id=_sanitize_id(problem.task_id),
        fault=_sanitize_id(problem.fault),
        target=sanitize_line(problem.target, _MAX_TARGET_LENGTH),
    )
