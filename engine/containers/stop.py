"""Stop a container or send it a signal, for `docker stop` and `docker kill`."""

from __future__ import annotations

import asyncio

import structlog
from msgspec.structs import replace

from engine.containers.core.container_state import LifecycleEvent, Status, apply_event
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.record import ContainerRecord
from engine.containers.teardown import get_runtime
from engine.runtime.core.runtime_errors import RuntimeFailed
from skep.api.errors import Conflict, Expired, Internal, NotModified
from skep.api.signals import KILL, TERM, parse_signal

log = structlog.get_logger(__name__)

_KILL_TIMEOUT_S = 10.0


class AlreadyStopped(NotModified):
    """The container is not running (HTTP 304)."""

    def __init__(self, container_id: str) -> None:
        super().__init__(f"container {container_id} is already stopped")


class StopTimedOut(Expired):
    """The container is still running after SIGKILL."""

    def __init__(self, container_id: str) -> None:
        super().__init__(
            f"cannot stop container: {container_id}: tried to kill container, "
            "but did not receive an exit event"
        )


async def stop(
    env: ContainersEnv, ref: str, *, timeout_s: int | None = None, signal: str = ""
) -> None:
    """Send the stop signal, then SIGKILL after the timeout; return once the container has exited.

    `timeout_s` overrides the container's `StopTimeout`. The default is 10 seconds, and a negative
    value means no limit.
    Errors:  NoSuchContainer, NotModified (not running), InvalidArgument, StopTimedOut.
    """
    record = env.store.resolve(ref)
    signal_number = get_stop_signal(record) if not signal else parse_signal(signal)
    tracked = env.tracker.get_or_create(record.id)
    if not record.state.is_running:
        # Prevent a start that the restart policy may have scheduled.
        tracked.stop_requested = True
        raise AlreadyStopped(record.id)
    if timeout_s is None:
        timeout_s = get_stop_timeout_s(record, env.settings.current.default_stop_timeout_s)
    await terminate(env, record, signal_number, timeout_s)
    publish_event(env, record, "stop")
    await env.networks.drivers.wait_for_release(record.id, tracked.teardown)


async def terminate(
    env: ContainersEnv, record: ContainerRecord, signal_number: int, timeout_s: int
) -> None:
    """Stop a running container; its restart policy does not apply."""
    tracked = env.tracker.get_or_create(record.id)
    tracked.stop_requested = True
    exited = tracked.exited.subscribe()
    try:
        if await cancel_restart(env, record.id):
            return
        await send_signal(env, record.id, signal_number)
        wait_s = None if timeout_s < 0 else float(timeout_s)
        if await _completes_within(exited, wait_s):
            return
        await send_signal(env, record.id, KILL)
        if not await _completes_within(exited, _KILL_TIMEOUT_S):
            raise StopTimedOut(record.id)
    finally:
        exited.cancel()


async def send_signal(env: ContainersEnv, container_id: str, signal_number: int) -> None:
    """Signal the container's process, if any, and publish a `kill` event.

    A paused container that is being stopped is resumed, so that it receives the signal.
    """
    record = env.store.find(container_id)
    monitored = env.tracker.get_or_create(container_id).monitored
    if record is None or monitored is None or not record.state.has_process:
        return
    env.runtime.signal(monitored.pid, signal_number)
    publish_event(env, record, "kill", signal=str(signal_number))
    if (
        record.state.status is Status.PAUSED
        and env.tracker.get_or_create(container_id).stop_requested
    ):
        await _thaw(env, container_id)


async def _thaw(env: ContainersEnv, container_id: str) -> None:
    """Resume a paused process so that it receives the signal."""
    async with env.tracker.get_or_create(container_id).lock:
        record = env.store.find(container_id)
        if record is None or record.state.status is not Status.PAUSED:
            return
        try:
            await env.runtime.resume(get_runtime(env, record.runtime), container_id)
        except RuntimeFailed as error:
            log.info("container.thaw_failed", container_id=container_id, reason=error.message)
            return
        state = apply_event(record.state, LifecycleEvent.UNPAUSE, container_id)
        await env.store.put(replace(record, state=state))


async def cancel_restart(env: ContainersEnv, container_id: str) -> bool:
    """Cancel a container's pending restart, if any, and record it as exited.

    Return True if the container is now stopped or removed, False if it still has a process.
    """
    tracked = env.tracker.get_or_create(container_id)
    record = env.store.find(container_id)
    if record is None or record.state.status is not Status.RESTARTING:
        return record is None or not record.state.is_running
    async with tracked.lock:
        record = env.store.find(container_id)
        if record is None or record.state.status is not Status.RESTARTING:
            return record is None or not record.state.is_running
        tracked.cancel_restart_task()
        state = apply_event(record.state, LifecycleEvent.GIVE_UP, record.id)
        await env.store.put(replace(record, state=state, stopped_by_user=True))
    tracked.exited.notify(state.exit_code)
    return True


def get_stop_signal(record: ContainerRecord) -> int:
    """Return the container's stop signal."""
    return parse_signal(record.config.StopSignal) if record.config.StopSignal else TERM


def get_stop_timeout_s(record: ContainerRecord, default_s: int) -> int:
    """Return the container's `StopTimeout`, or `default_s` if it has none."""
    return record.config.StopTimeout if isinstance(record.config.StopTimeout, int) else default_s


async def _completes_within(future: asyncio.Future[int], timeout_s: float | None) -> bool:
    done, _ = await asyncio.wait({future}, timeout=timeout_s)
    return bool(done)


class CannotKill(Conflict):
    """The container is not running."""

    def __init__(self, ref: str, container_id: str) -> None:
        super().__init__(f"cannot kill container: {ref}: container {container_id} is not running")


class KillFailed(Internal):
    """The container is still running after SIGKILL."""

    def __init__(self, ref: str) -> None:
        super().__init__(
            f"cannot kill container: {ref}: tried to kill container, "
            "but did not receive an exit event"
        )


async def kill(env: ContainersEnv, ref: str, signal: str = "") -> None:
    """Signal a container's init process; with KILL (the default), wait until it has exited.

    The stop signal and KILL count as a stop by the user: the restart policy does not apply.
    Errors:  NoSuchContainer, InvalidArgument, CannotKill, KillFailed.
    """
    signal_number = parse_signal(signal) if signal else KILL
    record = env.store.resolve(ref)
    if not record.state.is_running:
        raise CannotKill(ref, record.id)
    tracked = env.tracker.get_or_create(record.id)
    if signal_number in {KILL, get_stop_signal(record)}:
        tracked.stop_requested = True
        if await cancel_restart(env, record.id):
            return
    exited = tracked.exited.subscribe()
    try:
        await send_signal(env, record.id, signal_number)
        if signal_number == KILL and not await _completes_within(exited, _KILL_TIMEOUT_S):
            raise KillFailed(ref)
    finally:
        exited.cancel()
    await env.networks.drivers.wait_for_release(record.id, tracked.teardown)
