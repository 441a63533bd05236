"""Wait for a container to exit, publish the `die` event, clean up, and apply the restart policy."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from pathlib import Path

import structlog
from msgspec.structs import replace

from engine.containers.core.container_state import LifecycleEvent, Status, apply_event
from engine.containers.core.health import health_after_exit
from engine.containers.core.restart import back_off_s, resets_back_off, should_restart
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.health import watch_health
from engine.containers.inspect import render_container
from engine.containers.launch import launch
from engine.containers.log_delivery import start_delivery
from engine.containers.log_rotation import rotate_in_background
from engine.containers.record import ContainerRecord
from engine.containers.removal import auto_remove
from engine.containers.teardown import get_runtime, teardown
from engine.containers.tracker import RETENTION_S, RecentExit, TrackedContainer
from engine.containers.writers import to_writer
from engine.networks.close_sandbox import publish_disconnect_events
from engine.runtime.ports.runtime import MonitoredProcess, MonitorExit
from skep.api.errors import Internal, SkepError, Unavailable
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_KILLED_EXIT_CODE = 137
_UNAVAILABLE_RETRY_S = 2.0


def supervise(env: ContainersEnv, container_id: str, monitored: MonitoredProcess) -> None:
    """Start the tasks that wait for a container to exit, check its health and forward its logs."""
    env.tracker.spawn(_wait_for_exit(env, container_id, monitored), f"watch:{container_id}")
    watch_health(env, env.store.get(container_id))
    start_delivery(env, env.store.get(container_id))


async def _wait_for_exit(
    env: ContainersEnv, container_id: str, monitored: MonitoredProcess
) -> None:
    on_oom = partial(_schedule_oom_report, env, container_id)
    with (
        rotate_in_background(env, container_id, monitored),
        env.monitor.watch_oom(monitored, on_oom) as had_oom,
    ):
        # Report an earlier OOM kill, from just after the start or while the daemon was down.
        if had_oom and not env.store.get(container_id).state.oom_killed:
            on_oom()
        exit_status = await env.monitor.wait(monitored)
    async with env.tracker.get_or_create(container_id).lock:
        record = env.store.find(container_id)
        if record is not None and record.state.has_process:
            await handle_exit(env, record, exit_status)


def _schedule_oom_report(env: ContainersEnv, container_id: str) -> None:
    tracked = env.tracker.get_or_create(container_id)
    if not tracked.has_pending_oom and not env.tracker.is_closing:
        tracked.has_pending_oom = True
        env.tracker.spawn(_report_oom(env, container_id, tracked), f"oom:{container_id}")


async def _report_oom(env: ContainersEnv, container_id: str, tracked: TrackedContainer) -> None:
    """Publish the `oom` event and set `OOMKilled`, unless the container has already exited."""
    async with tracked.lock:
        record = env.store.find(container_id)
        is_pending, tracked.has_pending_oom = tracked.has_pending_oom, False
        if not is_pending or record is None or not record.state.has_process:
            return
        env.store.set(replace(record, state=replace(record.state, oom_killed=True)))
        tracked.oom_killed_ns = env.clock.now_ns()
        publish_event(env, record, "oom")
        if not record.state.oom_killed:
            await env.store.save(container_id)


async def handle_exit(
    env: ContainersEnv, record: ContainerRecord, exit_status: MonitorExit
) -> None:
    """Handle an exit: wake waiting clients, save the record, and tear down in the background.

    The caller holds the container's lock. A crash before the record is written loses nothing: the
    exit file, which the container's monitor (conmon) writes, stays in the bundle until then.
    """
    tracked = env.tracker.get_or_create(record.id)
    if exit_status.exit_code is None:
        await _kill_unmonitored(env, record)
    has_new_oom = tracked.has_pending_oom or (
        exit_status.oom_killed and not record.state.oom_killed
    )
    tracked.has_pending_oom = False
    exit_status = replace(exit_status, oom_killed=has_new_oom or record.state.oom_killed)
    record, will_restart = _apply_exit(env, record, exit_status)
    uptime_s = max(record.state.finished_ns - record.state.started_ns, 0) // SECOND_NS
    will_remove = (
        record.host_config.AutoRemove and not tracked.skip_auto_remove and not will_restart
    )
    if will_remove and uptime_s < RETENTION_S and not tracked.removed.has_waiters:
        # Do this first: once the exit is published, clients expect the name to be free.
        await _cache_recent_exit(env, record)
    env.store.set(record)
    tracked.monitored = None
    if tracked.health_task is not None:
        tracked.health_task.cancel()
        tracked.health_task = None
    if has_new_oom:
        publish_event(env, record, "oom")
    publish_event(
        env, record, "die", exitCode=str(record.state.exit_code), execDuration=str(uptime_s)
    )
    publish_disconnect_events(env.networks, record.id)
    exit_recorded = asyncio.Event()
    tracked.teardown = env.tracker.spawn(
        teardown(env, record, exit_recorded), f"teardown:{record.id}"
    )
    tracked.exited.notify(record.state.exit_code)
    try:
        if will_remove:
            await auto_remove(env, record, durable=False)
        else:
            await env.store.save(record.id)
    except Internal as error:  # the restart policy applies on a full disk too
        log.warning("container.exit_not_saved", container_id=record.id, reason=error.message)
    finally:
        exit_recorded.set()
    if will_restart:
        schedule_restart(env, record)


async def _cache_recent_exit(env: ContainersEnv, record: ContainerRecord) -> None:
    cursor = None
    if record.log_path:
        with suppress(SkepError, OSError):  # an unreadable log must not prevent the removal
            cursor = await env.logs.open(Path(record.log_path), follow=False)
    expects_inspect = env.tracker.get_or_create(record.id).expects_inspect
    env.tracker.recent_exits.add(
        RecentExit(record, render_container(env, record), cursor, expects_inspect)
    )


async def _kill_unmonitored(env: ContainersEnv, record: ContainerRecord) -> None:
    """Kill a container whose monitor has died: its output and exit code would be lost."""
    try:
        await env.runtime.delete(get_runtime(env, record.runtime), record.id)
    except SkepError as error:
        log.warning("container.kill_failed", container_id=record.id, reason=error.message)


def _apply_exit(
    env: ContainersEnv, record: ContainerRecord, exit_status: MonitorExit
) -> tuple[ContainerRecord, bool]:
    tracked = env.tracker.get_or_create(record.id)
    exit_code = _KILLED_EXIT_CODE if exit_status.exit_code is None else exit_status.exit_code
    if resets_back_off(exit_status.finished_ns - record.state.started_ns):
        tracked.failures = 0
        tracked.restart_attempts = 0
    tracked.failures = tracked.failures + 1 if exit_code else 0
    will_restart = not env.tracker.is_closing and should_restart(
        record.host_config.RestartPolicy,
        exit_code=exit_code,
        failures=tracked.failures,
        stop_requested=tracked.stop_requested,
    )
    # `docker update` can give a task's container a restart policy, but the swarm replaces the task.
    will_restart = will_restart and not to_writer(record).needs_agent
    state = apply_event(
        record.state,
        LifecycleEvent.BACK_OFF if will_restart else LifecycleEvent.EXIT,
        record.id,
        pid=0,
        exit_code=exit_code,
        oom_killed=exit_status.oom_killed,
        finished_ns=exit_status.finished_ns,
    )
    return replace(
        record,
        state=state,
        health=health_after_exit(record.health),
        stopped_by_user=tracked.stop_requested or record.stopped_by_user,
        restart_count=record.restart_count + will_restart,
    ), will_restart


def schedule_restart(env: ContainersEnv, record: ContainerRecord) -> None:
    """Schedule a `restarting` container to start again after its back-off delay."""
    tracked = env.tracker.get_or_create(record.id)
    delay_s = back_off_s(tracked.restart_attempts)
    tracked.restart_attempts += 1
    tracked.restart_task = env.tracker.spawn(
        _restart_after(env, record.id, delay_s), f"retry:{record.id}"
    )


def schedule_start_retry(env: ContainersEnv, container_id: str) -> None:
    """Retry starting an exited container until the managers can assign its IP address."""
    tracked = env.tracker.get_or_create(container_id)
    tracked.restart_task = env.tracker.spawn(
        _restart_after(env, container_id, _UNAVAILABLE_RETRY_S, Status.EXITED),
        f"retry:{container_id}",
    )


async def _restart_after(
    env: ContainersEnv,
    container_id: str,
    delay_s: float,
    expected_status: Status = Status.RESTARTING,
) -> None:
    await env.clock.sleep(delay_s)
    tracked = env.tracker.get_or_create(container_id)
    async with tracked.lock:
        tracked.restart_task = None
        record = env.store.find(container_id)
        if record is None or record.state.status is not expected_status or tracked.stop_requested:
            return
        try:
            await launch(env, record, supervise)
        except SkepError as error:
            if isinstance(error, Unavailable):
                schedule_start_retry(env, container_id)
            if expected_status is Status.EXITED:
                return  # the `die` event was already published
            tracked.exited.notify(env.store.get(container_id).state.exit_code)
            publish_event(env, record, "die", exitCode="128", execDuration="0", error=error.message)
