"""Run `HEALTHCHECK` probes: one asyncio task per container, which sleeps between probes.

A probe that the node fails to run says nothing about the container, so the health stays as it was.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Awaitable, Callable
from functools import partial

import structlog
from msgspec.structs import replace

from engine.containers.core.container_state import NotRunning, Status
from engine.containers.core.health import (
    NO_EXIT_CODE,
    HealthState,
    Probe,
    ProbeResult,
    apply_result,
    build_probe,
    next_probe_delay_ns,
    timeout_message,
    truncate_output,
    with_first_start_pace,
)
from engine.containers.core.secret_env import SecretMask
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.exec_create import prepare_process, publish_exec_event
from engine.containers.exec_instance import ExecInstance
from engine.containers.http_probe import run_http_check
from engine.containers.record import ContainerRecord
from engine.containers.secret_env import mask_output, read_secret_values
from engine.runtime.core.runtime_errors import RuntimeFailed, find_host_fault
from engine.runtime.ports.runtime import MonitoredProcess, MonitorStream
from skep.api.behavior_changes.v0_4 import EARLY_PROBES
from skep.api.errors import Internal, InvalidArgument, SkepError
from skep.api.http_check import HttpCheck
from skep.api.ids import new_id
from skep.api.script_guard import is_guarded
from skep.api.types.exec import ExecCreateRequest
from skep.api.types.monitoring.node_health import NodeProblem
from skep.process.tasks import wait_first
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_MAX_OUTPUT_BYTES = 1 << 13
_KILL_TIMEOUT_S = 10.0
_RETRY_S = 3.0
_CRASHED_BY_ORPHANS = ("postgres", "postmaster")


class _ProbeNotRun(Exception):
    """The node has failed to start a probe, or to learn its result."""


def watch_health(env: ContainersEnv, record: ContainerRecord) -> None:
    """Start probing a running container, if it has a health check."""
    probe = build_probe(record.config)
    if probe is not None:
        probe = with_first_start_pace(probe, record.config)
        probe = replace(probe, starts_early=_may_probe_early(env, record))
        tracked = env.tracker.get_or_create(record.id)
        if tracked.health_task is not None:
            tracked.health_task.cancel()
        tracked.probe_error = ""
        tracked.health_task = env.tracker.spawn(
            _probe_loop(env, record.id, record.state.started_ns, probe), f"health:{record.id}"
        )


def list_probe_problems(env: ContainersEnv) -> list[NodeProblem]:
    """Return a problem for each cause that keeps the node from running health checks."""
    names_by_error: dict[str, list[str]] = {}
    for record in env.store.all():
        is_probed = record.health is not None and record.state.status is Status.RUNNING
        if is_probed and (error := env.tracker.get_or_create(record.id).probe_error):
            names_by_error.setdefault(error, []).append(record.name)
    problems = []
    for error, names in names_by_error.items():
        others = f" and {len(names) - 1} more" if len(names) > 1 else ""
        message = (
            f"it cannot run the health check of {min(names)}{others}, whose health is therefore "
            f"unknown: {error}; check the space in its exec root, and `journalctl -u skep`"
        )
        problems.append(NodeProblem(reason="check-failed", message=message, is_error=False))
    return problems


async def run_unlisted_probe(
    env: ContainersEnv, record: ContainerRecord, probe: Probe
) -> tuple[int, str]:
    """Run a probe once, without events; return its exit code and its unmasked output.

    Errors:  SkepError, OSError.
    """

    async def keep(output: bytes, **_options: bool) -> bytes:
        return output

    request = ExecCreateRequest(Cmd=probe.command, AttachStdout=True)
    instance = ExecInstance(id=new_id(), container_id=record.id, request=request)
    try:
        spec = await prepare_process(env, record, instance, None)
        monitored, stream = await env.monitor.exec(spec)
        return await _wait_for_probe(env, record, monitored, stream, probe, keep)
    finally:
        await env.bundles.remove_exec(record.id, instance.id)


def _may_probe_early(env: ContainersEnv, record: ContainerRecord) -> bool:
    """Return whether a container is a task that should take traffic as soon as it is ready.

    Tasks with data are excluded: a database that initializes its volume runs a temporary server,
    which passes the usual checks, such as `pg_isready`.
    """
    check = record.config.Healthcheck
    has_own_pace = bool(check and check.StartInterval and check.StartInterval != check.Interval)
    has_data = any(
        mount.kind in ("volume", "bind") and not mount.read_only for mount in record.mounts
    )
    is_disabled = EARLY_PROBES.is_disabled_at(env.settings.compatibility_level)
    return record.is_task and not (has_own_pace or has_data or is_disabled)


async def _probe_loop(env: ContainersEnv, container_id: str, started_ns: int, probe: Probe) -> None:
    """Probe until the container exits or restarts; skip probes while it is paused."""
    tracked, is_retry = env.tracker.get_or_create(container_id), False
    secret_mask = SecretMask()
    # The start period runs on the monotonic clock, so that a jump of the wall clock cannot end it.
    started_s = env.clock.now_s() - max(env.clock.now_ns() - started_ns, 0) / SECOND_NS

    def read_uptime_ns() -> int:
        return round((env.clock.now_s() - started_s) * 1000) * 1_000_000

    while (record := _find_if_same_run(env, container_id, started_ns)) is not None:
        health = record.health or HealthState()
        delay_s = next_probe_delay_ns(health, probe, read_uptime_ns()) / SECOND_NS
        await env.clock.sleep(min(delay_s, _RETRY_S) if is_retry else delay_s)
        record = _find_if_same_run(env, container_id, started_ns)
        if record is None or record.state.status is not Status.RUNNING:
            continue
        uptime_ns = read_uptime_ns()
        try:
            result = await _run_probe(env, record, probe, secret_mask)
        except _ProbeNotRun as error:
            # A single failure is not reported: the container may just be exiting.
            if is_retry and tracked.probe_error != str(error):
                tracked.probe_error = str(error)
                log.warning("container.probe_not_run", container_id=container_id, reason=str(error))
            is_retry = True
        else:
            tracked.probe_error, is_retry = "", False
            await _store_result(env, container_id, started_ns, probe, result, uptime_ns=uptime_ns)


def _find_if_same_run(
    env: ContainersEnv, container_id: str, started_ns: int
) -> ContainerRecord | None:
    """Return the record, or None if the process that started at `started_ns` has exited."""
    record = env.store.find(container_id)
    if record is None or not record.state.has_process or record.state.started_ns != started_ns:
        return None
    return record


async def _store_result(
    env: ContainersEnv,
    container_id: str,
    started_ns: int,
    probe: Probe,
    result: ProbeResult,
    *,
    uptime_ns: int,
) -> None:
    """Store a probe result; a status change is persisted before clients can see it."""
    async with env.tracker.get_or_create(container_id).lock:
        record = _find_if_same_run(env, container_id, started_ns)
        if record is None or record.state.status is not Status.RUNNING:
            # Discard the result if the container was paused or has exited.
            return
        previous = record.health or HealthState()
        health = apply_result(previous, probe, result, result.start_ns - uptime_ns)
        record = replace(record, health=health)
        has_changed = health.status is not previous.status
        if has_changed:
            await _try_write(env, record)
        env.store.set(record)
        if has_changed:
            publish_event(env, record, f"health_status: {health.status}")


async def _try_write(env: ContainersEnv, record: ContainerRecord) -> None:
    """Write the record if possible: a full disk must not stop the health checks."""
    try:
        await env.store.write(record)
    except SkepError as error:
        log.warning("container.health_not_saved", container_id=record.id, reason=error.message)


async def _run_probe(
    env: ContainersEnv, record: ContainerRecord, probe: Probe, secret_mask: SecretMask
) -> ProbeResult:
    """Run a probe until it exits or times out; it is not listed among the container's execs.

    Errors:  _ProbeNotRun.
    """
    if probe.http is not None:
        return await _run_http_probe(env, record, probe, probe.http)
    start_ns = env.clock.now_ns()
    request = ExecCreateRequest(Cmd=probe.command, AttachStdout=True, AttachStderr=True)
    instance = ExecInstance(id=new_id(), container_id=record.id, request=request)
    command = " ".join(probe.command)
    publish_exec_event(env, record, instance, f"exec_create: {command}")
    publish_exec_event(env, record, instance, f"exec_start: {command}")
    try:
        secrets = await read_secret_values(env, record)
        mask = partial(mask_output, env, record, secrets, mask=secret_mask)
        spec = await prepare_process(env, record, instance, None)
        monitored, stream = await env.monitor.exec(spec)
        exit_code, output = await _wait_for_probe(env, record, monitored, stream, probe, mask)
        publish_exec_event(env, record, instance, "exec_die", exitCode=str(exit_code))
    except (SkepError, OSError) as error:
        if fault := _find_node_fault(error):
            raise _ProbeNotRun(fault) from error
        exit_code, output = NO_EXIT_CODE, str(error)
    finally:
        await env.bundles.remove_exec(record.id, instance.id)
    return ProbeResult(
        start_ns=start_ns, end_ns=env.clock.now_ns(), exit_code=exit_code, output=output
    )


async def _run_http_probe(
    env: ContainersEnv, record: ContainerRecord, probe: Probe, check: HttpCheck
) -> ProbeResult:
    """Send a probe's request, and wait until its timeout. Errors: _ProbeNotRun."""
    start_ns, timeout_s = env.clock.now_ns(), probe.timeout_ns / SECOND_NS
    try:
        problem = await wait_first(run_http_check(env, record, check), env.clock.sleep(timeout_s))
    except OSError as error:
        raise _ProbeNotRun(_find_node_fault(error)) from error
    return ProbeResult(
        start_ns=start_ns,
        end_ns=env.clock.now_ns(),
        exit_code=NO_EXIT_CODE if problem is None else int(bool(problem)),
        output=timeout_message(probe, b"") if problem is None else problem,
    )


def _find_node_fault(error: SkepError | OSError) -> str:
    """Return the node's fault that has failed a probe; "" if the container is at fault."""
    if isinstance(error, RuntimeFailed):
        return find_host_fault(error)
    if isinstance(error, InvalidArgument | NotRunning):  # such as a user that the image lacks
        return ""
    cause = error if isinstance(error, OSError) else error.__cause__
    if isinstance(cause, OSError) and cause.strerror:
        # A container whose files cannot be read is broken. The path differs for each probe.
        return "" if cause.errno == errno.EIO else cause.strerror.lower()
    return str(error) or type(error).__name__


async def _wait_for_probe(
    env: ContainersEnv,
    record: ContainerRecord,
    monitored: MonitoredProcess,
    stream: MonitorStream | None,
    probe: Probe,
    mask: Callable[..., Awaitable[bytes]],
) -> tuple[int, str]:
    """Return a probe's exit code and its output with secrets masked; kill it on timeout."""
    output = bytearray()
    collector = asyncio.ensure_future(_collect_output(env, monitored, stream, output))
    timer = asyncio.ensure_future(env.clock.sleep(probe.timeout_ns / SECOND_NS))
    try:
        await asyncio.wait({collector, timer}, return_when=asyncio.FIRST_COMPLETED)
        if not collector.done() and env.monitor.last_exit(monitored.directory) is not None:
            # The probe has ended, and only the daemon is late.
            await asyncio.wait({collector}, timeout=_KILL_TIMEOUT_S)
        if collector.done():
            masked = await mask(bytes(output), is_truncated=len(output) == _MAX_OUTPUT_BYTES)
            return collector.result(), truncate_output(masked)
        await _kill_probe(env, record, probe, monitored.pid)
        await asyncio.wait({collector}, timeout=_KILL_TIMEOUT_S)
        return NO_EXIT_CODE, timeout_message(probe, await mask(bytes(output), is_truncated=True))
    finally:
        is_running = not collector.done()
        collector.cancel()
        timer.cancel()
        if stream is not None:
            stream.close()
        if is_running:
            await _kill_probe(env, record, probe, monitored.pid)
        await asyncio.gather(collector, timer, return_exceptions=True)


async def _kill_probe(env: ContainersEnv, record: ContainerRecord, probe: Probe, pid: int) -> None:
    """Kill a probe.

    If its children die first, a shell without the guard briefly goes on, as in `a || kill 1`. That
    is the lesser risk only where a killed orphan would crash the container's first process.
    """
    if is_guarded(probe.command) or env.runtime.read_name(record.state.pid) in _CRASHED_BY_ORPHANS:
        await env.runtime.end_script(pid)
    else:
        env.runtime.kill_process_group(pid)


async def _collect_output(
    env: ContainersEnv, monitored: MonitoredProcess, stream: MonitorStream | None, output: bytearray
) -> int:
    while stream is not None and (chunk := await stream.read()) is not None:
        _, payload = chunk
        output += payload[: _MAX_OUTPUT_BYTES - len(output)]
    exit_status = await env.monitor.wait(monitored)
    if exit_status.exit_code is None:
        raise Internal("the monitor has not recorded the exit code")
    return exit_status.exit_code
