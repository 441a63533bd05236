"""POST /exec/{id}/start: run the command of an exec instance."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from functools import partial

import structlog

from engine.containers.core.detach_keys import parse_detach_keys
from engine.containers.core.exec_state import ExecEvent
from engine.containers.env import ContainersEnv
from engine.containers.exec_create import check_can_exec, prepare_process, publish_exec_event
from engine.containers.exec_instance import (
    ExecInstance,
    apply_exec_event,
    delete_instance,
    get_instance,
)
from engine.containers.stdio import (
    StdioSession,
    StreamConfig,
    StreamEndReason,
    copy_streams,
    read_output,
)
from engine.runtime.core.runtime_errors import RuntimeFailed
from engine.runtime.ports.runtime import MonitoredProcess, MonitorStream
from skep.api.errors import InvalidArgument, NoSuchExec, SkepError
from skep.api.frames import Stream, pack_frame
from skep.api.http.hijack import Duplex
from skep.api.types.exec import ExecStartRequest

log = structlog.get_logger(__name__)

# How long a finished exec stays available to inspect.
_RETENTION_S = 300.0
_EXIT_KILLED = 137
_EXIT_NOT_STARTED = 126


async def exec_start(
    env: ContainersEnv, exec_id: str, request: ExecStartRequest
) -> StdioSession | None:
    """Return a session that starts the command; with `Detach`, start it now and return None.

    A session writes a start failure to the client's stream, as clients expect. Inspect then
    reports the exit code 126 (not executable) or 127 (not found).
    Errors:  NoSuchExec, Conflict (paused, already started);
             with `Detach` also RuntimeFailed.
    """
    instance = get_instance(env, exec_id)
    record = env.store.find(instance.container_id)
    if record is None or not record.state.is_running:  # Docker drops execs at the container's exit
        raise NoSuchExec(exec_id)
    console_size = _parse_console_size(request.ConsoleSize or instance.request.ConsoleSize)
    check_can_exec(record)
    instance = apply_exec_event(env, exec_id, ExecEvent.START)
    if request.Detach:
        stream = await _launch(env, instance, console_size)
        if stream is not None:
            stream.close()
        return None
    return StdioSession(request.Tty, partial(_serve, env, instance, console_size, raw=request.Tty))


def _parse_console_size(console_size: object) -> tuple[int, int] | None:
    match console_size:
        case [int(height), int(width)] if 0 <= height <= 0xFFFF and 0 <= width <= 0xFFFF:
            return (height, width) if height and width else None
        case list():
            raise InvalidArgument("ConsoleSize must be [height, width]")
        case _:
            return None


async def _serve(
    env: ContainersEnv,
    instance: ExecInstance,
    console_size: tuple[int, int] | None,
    client: Duplex,
    *,
    raw: bool,
) -> None:
    request = instance.request
    streams = StreamConfig(
        stdin=request.AttachStdin,
        stdout=request.AttachStdout,
        stderr=request.AttachStderr,
        raw=raw,
        detach_keys=parse_detach_keys(request.DetachKeys),
    )
    try:
        stream = await _launch(env, instance, console_size)
    except SkepError as error:
        message = f"{error.message}\r\n".encode()
        await client.write(message if raw else pack_frame(Stream.STDOUT, message))
        return
    if stream is None:
        return
    try:
        async with aclosing(read_output(stream, streams)) as output:
            end_reason = await copy_streams(client, output, stream, streams)
    finally:
        stream.close()
    if end_reason is StreamEndReason.OUTPUT_ENDED:
        # Wait until the exit is recorded: clients request the exit code when the stream ends.
        await instance.ended.wait()
    elif end_reason is StreamEndReason.DETACHED and (
        record := env.store.find(instance.container_id)
    ):
        publish_exec_event(env, record, instance, "exec_detach")


async def _launch(
    env: ContainersEnv, instance: ExecInstance, console_size: tuple[int, int] | None
) -> MonitorStream | None:
    """Start the process in a background task, so that a client disconnect cannot cancel it."""
    stream_future: asyncio.Future[MonitorStream | None] = asyncio.get_running_loop().create_future()
    env.tracker.spawn(_run(env, instance, console_size, stream_future), f"exec:{instance.id}")
    try:
        return await asyncio.shield(stream_future)
    except asyncio.CancelledError:
        stream_future.add_done_callback(_close_abandoned_stream)
        raise


def _close_abandoned_stream(stream_future: asyncio.Future[MonitorStream | None]) -> None:
    if stream_future.cancelled() or stream_future.exception() is not None:
        return
    stream = stream_future.result()
    if stream is not None:
        stream.close()


async def _run(
    env: ContainersEnv,
    instance: ExecInstance,
    console_size: tuple[int, int] | None,
    stream_future: asyncio.Future[MonitorStream | None],
) -> None:
    """Start the process, resolve `stream_future`, await the exit, and later delete the exec."""
    try:
        monitored = await _start(env, instance, console_size, stream_future)
    finally:
        if not stream_future.done():
            stream_future.cancel()
    if monitored is not None:
        await _wait_for_exit(env, instance, monitored)
    await env.bundles.remove_exec(instance.container_id, instance.id)
    await env.clock.sleep(_RETENTION_S)
    delete_instance(env, instance)


async def _start(
    env: ContainersEnv,
    instance: ExecInstance,
    console_size: tuple[int, int] | None,
    stream_future: asyncio.Future[MonitorStream | None],
) -> MonitoredProcess | None:
    record = env.store.get(instance.container_id)
    publish_exec_event(env, record, instance, f"exec_start: {' '.join(instance.command)}")
    try:
        spec = await prepare_process(env, record, instance, console_size)
        monitored, stream = await env.monitor.exec(spec)
    except SkepError as error:
        exit_code = error.exit_code if isinstance(error, RuntimeFailed) else _EXIT_NOT_STARTED
        _record_exit(env, instance, ExecEvent.FAILED, exit_code)
        stream_future.set_exception(error)
        log.info("exec.failed", container_id=record.id, exec_id=instance.id, error=error.message)
        return None
    apply_exec_event(
        env, instance.id, ExecEvent.STARTED, pid=monitored.pid, directory=spec.directory
    )
    instance.started.set()
    stream_future.set_result(stream)
    return monitored


async def _wait_for_exit(
    env: ContainersEnv, instance: ExecInstance, monitored: MonitoredProcess
) -> None:
    exit_status = await env.monitor.wait(monitored)
    if exit_status.exit_code is None:
        # The monitor has died. Kill the process, since its output and exit code would be lost.
        env.runtime.kill_process_group(monitored.pid)
    exit_code = _EXIT_KILLED if exit_status.exit_code is None else exit_status.exit_code
    _record_exit(env, instance, ExecEvent.EXITED, exit_code)
    if (record := env.store.find(instance.container_id)) is not None:
        publish_exec_event(env, record, instance, "exec_die", exitCode=str(exit_code))
    log.debug("exec.ended", exec_id=instance.id, exit_code=exit_code)


def _record_exit(
    env: ContainersEnv, instance: ExecInstance, event: ExecEvent, exit_code: int
) -> None:
    """Record the command's exit, unless the container has been removed, and wake waiters."""
    if env.tracker.find_exec(instance.id) is not None:
        apply_exec_event(env, instance.id, event, exit_code=exit_code)
    instance.started.set()
    instance.ended.set()
