"""Read the last output of tasks from their nodes, for a deploy or a finding."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import closing
from http import HTTPStatus
from typing import Final

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from manager.dispatcher.core.member_names import get_container_id
from manager.logs.kept import read_last_lines
from manager.stacks.progress.failed_tasks import (
    TaskOutput,
    describe_failed_task,
    select_starting_tasks,
)
from manager.state.core.query import View
from manager.state.objects.task import Task
from manager.state.queries.node_release import has_engine_0_4
from manager.state.queries.node_status import is_up
from manager.tunnel.tunnels import OpenStream
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import StreamBroken
from skep.api.access.principal import SYSTEM, encode_principal
from skep.api.errors import NotFound, SkepError, Unavailable
from skep.api.frames import HEADER, Stream
from skep.api.types.containers import Health
from skep.api.types.deploys.stacks import FailedTask, ServiceState, StackStatus
from skep.process.clock import Clock
from skep.process.stack_traces import SEARCHED_LINES
from skep.process.tasks import wait_first

TIMEOUT_S: Final = 5.0
"""How long a rollback waits for the nodes, which are queried concurrently."""

_HEALTH_TIMEOUT_S: Final = 1.0
_MAX_RESPONSE_BYTES: Final = 4 << 20


class _State(msgspec.Struct):
    health: Health | None = msgspec.field(default=None, name="Health")


class _Container(msgspec.Struct):
    state: _State = msgspec.field(name="State")


async def read_failed_tasks(
    open_stream: OpenStream, clock: Clock, view: View, tasks: Sequence[Task]
) -> list[FailedTask]:
    """Return the records of tasks, with their output or the reason why it is missing."""
    outputs = await asyncio.gather(
        *(read_output(open_stream, clock, view, task, SEARCHED_LINES, TIMEOUT_S) for task in tasks)
    )
    return [describe_failed_task(view, *pair) for pair in zip(tasks, outputs, strict=True)]


async def add_health_output(
    status: StackStatus, view: View, now_ns: int, open_stream: OpenStream
) -> StackStatus:
    """Add the last failed health check to each service for whose start a deploy waits.

    The output is read from the nodes for each request, so that no probe is written to Raft.
    """
    names = [service.Name for service in status.Services if service.State is ServiceState.STARTING]
    tasks = select_starting_tasks(view, names, now_ns)
    lines = await asyncio.gather(*(_read_health_line(open_stream, view, t) for t in tasks.values()))
    by_name = dict(zip(tasks, lines, strict=True))
    services = [replace(s, HealthOutput=by_name.get(s.Name) or UNSET) for s in status.Services]
    return replace(status, Services=services)


async def _read_health_line(open_stream: OpenStream, view: View, task: Task) -> str:
    try:
        async with asyncio.timeout(_HEALTH_TIMEOUT_S):
            health = _parse_health(await _get(open_stream, task, "json"))
    except (SkepError, StreamBroken, ConnectionError, TimeoutError, msgspec.DecodeError):
        return ""  # the status must not fail for a detail
    if not health:
        return ""
    # Masking needs all of the task's secrets, also those that the user may not list.
    output = TaskOutput(health=health)
    record = await asyncio.to_thread(describe_failed_task, view.unfiltered, task, output)
    return record.HealthOutput.rpartition("\n")[2] or f"({record.Note})"


async def read_output(
    open_stream: OpenStream,
    clock: Clock,
    view: View,
    task: Task,
    tail: int,
    timeout_s: float,
    since_s: int = 0,
) -> TaskOutput:
    """Return a task's last `tail` lines, not yet masked, or the reason why they are missing."""

    async def time_out() -> TaskOutput:
        await clock.sleep(timeout_s)
        return TaskOutput(problem=f"its log is missing: no response within {timeout_s:g} s")

    return await wait_first(_read_output(open_stream, view, task, tail, since_s), time_out())


async def _read_output(
    open_stream: OpenStream, view: View, task: Task, tail: int, since_s: int
) -> TaskOutput:
    if not is_up(view.nodes.get(task.node_id)):
        return TaskOutput(problem="its log is missing: the node is down")
    health = b""
    try:
        health = _parse_health(await _get(open_stream, task, "json"))
        query = f"stdout=1&stderr=1&tail={tail}" + (f"&since={since_s}" if since_s else "")
        log = await _get(open_stream, task, "logs", query)
    except NotFound:
        return await _read_kept_output(open_stream, view, task)
    except SkepError as error:
        return TaskOutput(health=health, problem=f"its log is missing: {error.message}")
    except (StreamBroken, ConnectionError, msgspec.DecodeError):
        return TaskOutput(health=health, problem="its log is missing: the response was broken")
    container = task.spec.ContainerSpec
    if container and container.TTY:
        return TaskOutput(log, health)
    return TaskOutput(_join_frames(log), health, stderr=_join_frames(log, Stream.STDERR))


async def _read_kept_output(open_stream: OpenStream, view: View, task: Task) -> TaskOutput:
    node = view.nodes.get(task.node_id)
    if node is None or not has_engine_0_4(node):
        return TaskOutput(problem="its log is missing: its container was removed")
    try:
        return TaskOutput(await read_last_lines(open_stream, node, task.id, SEARCHED_LINES))
    except Unavailable as error:
        return TaskOutput(problem=f"its log is missing: {error.message}")


async def _get(open_stream: OpenStream, task: Task, resource: str, query: str = "") -> bytes:
    request = RequestHead(
        method="GET",
        path=f"/containers/{get_container_id(task)}/{resource}",
        query=query.encode(),
        principal=encode_principal(SYSTEM),
    )
    body = bytearray()
    with closing(await open_stream(task.node_id, request)) as stream:
        status = (await stream.read_response()).status
        if status == HTTPStatus.NOT_FOUND:
            raise NotFound("its container was removed")
        if status != HTTPStatus.OK:
            raise Unavailable(f"the node responded with the status {status}")
        while chunk := await stream.read():
            body += chunk
            if len(body) > _MAX_RESPONSE_BYTES:
                raise Unavailable("its last lines are too long")
    return bytes(body)


def _parse_health(body: bytes) -> bytes:
    """Return the output of the last health check, if it failed."""
    health = msgspec.json.decode(body, type=_Container).state.health
    if health is None or not health.Log or not (last := health.Log[-1]).ExitCode:
        return b""
    return (last.Output.strip() or f"(no output; exit code {last.ExitCode})").encode()


def _join_frames(data: bytes, only: Stream | None = None) -> bytes:
    payloads, offset = [], 0
    while offset + HEADER.size <= len(data):
        start = offset + HEADER.size
        stream, length = HEADER.unpack_from(data, offset)
        offset = start + length
        if only is None or stream == only:
            payloads.append(data[start:offset])
    return b"".join(payloads)
