"""Types for the logs that nodes keep after they have removed a task's container."""

from __future__ import annotations

from typing import Final

from msgspec import Struct, field

from skep.api.types.distribution.image_cleanup import NodeFailure

NODE_PATH: Final = "/skep/kept-logs"
MAX_LISTED: Final = 1000
MAX_LAST_LINES: Final = 100
MIN_TASK_PREFIX_LENGTH: Final = 8

STREAM_PREFIX: Final = "kept:"
"""A node merges its kept logs into one stream, which a subscription treats like one more task.

The id of that task is this prefix and the node's id.
"""


class KeptLogSelector(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The logs that a manager requests from a node. The manager has authorized the request.

    A log is selected if it belongs to one of `service_ids`, which exist, or if it passes the
    filters `stack`, `owner` and `services`. An empty filter passes every log.

    services:           names or ids of services, which need not exist.
    task:               a task's id or its prefix, which narrows the whole selection.
    removed_before_ns:  if set, only the logs that were kept before this time.
    scopes:             the stacks that the user may read, each with the name of its current scope,
                        or with its identity if the stack has changed scopes.
    is_unrestricted:    the user may read all stacks, so `scopes` is ignored.
    ended_previews:     the ids of removed previews, whose logs a node may have yet to delete.
    """

    service_ids: frozenset[str] = frozenset()
    stack: str = ""
    owner: str | None = None
    services: frozenset[str] = frozenset()
    task: str = ""
    removed_before_ns: int = 0
    scopes: dict[str, str] = field(default_factory=dict)
    is_unrestricted: bool = False
    ended_previews: frozenset[str] = frozenset()


def matches_task_ref(task_id: str, ref: str) -> bool:
    """Return whether `ref` is a task's id, or a prefix that is too long to match by accident."""
    return task_id == ref or (len(ref) >= MIN_TASK_PREFIX_LENGTH and task_id.startswith(ref))


class KeptLog(Struct, frozen=True, kw_only=True):
    """The log of a task that has ended.

    Slot:       0 for a task of a global service.
    Stack:      the stack that owns the service.
    RemovedAt:  empty while the node still has the task's container.
    Size:       the bytes that the log's files hold.
    IsCut:      the node has dropped the log's oldest lines for lack of space.
    """

    TaskID: str
    Slot: int
    ServiceID: str
    Service: str
    Stack: str
    Node: str = ""
    ExitCode: int
    StartedAt: str
    FinishedAt: str
    RemovedAt: str
    Size: int
    IsCut: bool


class KeptLogSummary(Struct, frozen=True, kw_only=True):
    """The logs of ended tasks that a request has listed or deleted.

    Logs:         the newest of the listed logs, newest first.
    Count, Size:  the number and bytes of all of them.
    Running:      the number of selected tasks that still run, whose logs are not counted.
    """

    Logs: list[KeptLog] = field(default_factory=list)
    Count: int = 0
    Size: int = 0
    Running: int = 0
    Failures: list[NodeFailure] = field(default_factory=list)


class LastLines(Struct, frozen=True):
    """The last lines of a task's log. `Lines` is None if the node has no log of the task."""

    Lines: list[str] | None
