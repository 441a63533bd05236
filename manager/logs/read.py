"""`docker service logs`: read the logs of a service's tasks, or of one task."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from manager.logs.core.selection import LogSelector
from manager.routing.env import ClusterEnv
from manager.state.refs import resolve_service, resolve_task
from skep.api.errors import InvalidArgument
from skep.api.types.monitoring.logs import LogOptions
from skep.api.types.tasks import TaskSpec
from skep.process.times import SECOND_NS, from_api_time

_UNIX_TIMESTAMP = re.compile(r"([0-9]{1,10})(?:\.([0-9]{1,9}))?")
_MAX_TIME_NS = (1 << 63) - 1  # the limit of a protobuf field, in the year 2262
_LINE_COUNT = re.compile(r"[0-9]{1,18}")


class ClusterLogs(Protocol):
    """Gives any manager access to the leader's log broker."""

    def read(self, selector: LogSelector, options: LogOptions) -> AsyncIterator[bytes]:
        """Yield complete frames of Docker's multiplexed stream, or raw text for tasks with a TTY.

        Errors:  Unavailable if there is no leader, or the leader is lost.
        """
        ...


@dataclass(frozen=True, kw_only=True)
class LogsEnv(ClusterEnv):
    """A `ClusterEnv` with access to the logs of all nodes' tasks."""

    logs: ClusterLogs


class NoStreamSelected(InvalidArgument):
    """The request selects neither standard output nor standard error."""

    def __init__(self) -> None:
        super().__init__("Bad parameters: you must choose at least one stream")


class LogStream(NamedTuple):
    """A stream of log output. With `has_terminal` it is raw text, otherwise multiplexed."""

    chunks: AsyncIterator[bytes]
    has_terminal: bool


def read_service_logs(env: LogsEnv, ref: str, options: LogOptions) -> LogStream:
    """Return the logs of all tasks of a service. Errors: NoSuchService, NoStreamSelected."""
    _check_options(options)
    service = resolve_service(env.store.view().services, ref)
    selector = LogSelector(service_ids=frozenset({service.id}))
    return _open_stream(env, selector, options, service.spec.TaskTemplate)


def read_task_logs(env: LogsEnv, ref: str, options: LogOptions) -> LogStream:
    """Return the log of one task. Errors: NoSuchTask, AmbiguousRef, NoStreamSelected."""
    _check_options(options)
    task = resolve_task(env.store.view().tasks, ref)
    return _open_stream(env, LogSelector(task_ids=frozenset({task.id})), options, task.spec)


def parse_since_ns(text: str) -> int:
    """Parse `since` (a Unix timestamp or RFC 3339) into nanoseconds; "" gives 0.

    Errors:  InvalidArgument.
    """
    if match := _UNIX_TIMESTAMP.fullmatch(text):
        seconds, fraction = match.groups()
        return min(int(seconds) * SECOND_NS + int((fraction or "").ljust(9, "0")), _MAX_TIME_NS)
    since_ns = from_api_time(text)
    if text and not since_ns:
        raise InvalidArgument(f'failed to parse value as time or duration: "{text}"')
    return max(min(since_ns, _MAX_TIME_NS), -_MAX_TIME_NS)


def parse_tail(text: str) -> int | None:
    """Parse `tail`. Return None, meaning all lines, if it is not a number."""
    return int(text) if _LINE_COUNT.fullmatch(text) else None


def _check_options(options: LogOptions) -> None:
    if not (options.stdout or options.stderr):
        raise NoStreamSelected


def _open_stream(
    env: LogsEnv, selector: LogSelector, options: LogOptions, spec: TaskSpec
) -> LogStream:
    container = spec.ContainerSpec
    has_terminal = container is not None and container.TTY
    return LogStream(env.logs.read(selector, options), has_terminal=has_terminal)
