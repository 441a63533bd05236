"""Start a container, for `docker start`, `docker run` and `docker restart`."""

from __future__ import annotations

from contextlib import nullcontext, suppress

from engine.containers.core.container_state import LifecycleEvent, next_status
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.exclusive_mounts import admit_writer
from engine.containers.launch import launch
from engine.containers.log_delivery import prepare_delivery
from engine.containers.record import ContainerRecord
from engine.containers.removal import auto_remove
from engine.containers.stop import stop
from engine.containers.supervise import supervise
from engine.containers.writers import to_writer
from skep.api.behavior_changes.v0_5_data import ENDED_TASK_CONTAINERS
from skep.api.errors import Conflict, NotModified
from skep.api.signals import parse_signal
from skep.api.writers import check_manual_start
from skep.process.tasks import run_to_completion


async def start(
    env: ContainersEnv, ref: str, *, needs_log_server: bool = True, is_agent: bool = False
) -> None:
    """Start a container's process; return once the container is recorded as running.

    A failed start is rolled back, and records the error and an exit code (126 not executable, 127
    not found, 128 otherwise); a container with AutoRemove is then removed. With
    `needs_log_server`, the start fails if the log driver's server is unreachable. Only the agent
    (`is_agent`) starts the container of a task whose data is guarded.
    Errors:  NoSuchContainer, NotModified (already running), Conflict, RuntimeFailed, Internal,
             Unavailable.
    """
    record = env.store.resolve(ref)
    tracked = env.tracker.get_or_create(record.id)
    async with tracked.lock:
        record = env.store.get(record.id)
        # Raises if the container cannot be started in its current status.
        next_status(record.state.status, LifecycleEvent.START, record.id)
        if record.is_task and not is_agent:
            _check_manual_start(env, record)
        tracked.cancel_restart_task()
        tracked.stop_requested = False
        tracked.failures = tracked.restart_attempts = 0
        try:
            async with prepare_delivery(env, record) if needs_log_server else nullcontext():
                await launch(env, record, supervise)
        except BaseException:  # `docker run --rm` waits for the removal after any error
            # If the process did start, the container is removed when it exits instead.
            if record.host_config.AutoRemove and tracked.monitored is None:
                await run_to_completion(auto_remove(env, env.store.get(record.id)))
            raise


async def restart(
    env: ContainersEnv, ref: str, *, timeout_s: int | None = None, signal: str = ""
) -> None:
    """Stop the container and start it again; AutoRemove does not apply to this stop.

    The agent restarts the container of a task whose data is guarded, and waits until it is healthy.
    Errors:  as `stop` and `start`.
    """
    record = env.store.resolve(ref)
    tracked = env.tracker.get_or_create(record.id)
    if signal:
        parse_signal(signal)  # an invalid signal must not fail a task

    async def stop_container() -> None:
        tracked.skip_auto_remove = True
        try:
            with suppress(NotModified):  # the container was already stopped
                await stop(env, record.id, timeout_s=timeout_s, signal=signal)
        finally:
            tracked.skip_auto_remove = False

    # The reservation comes before the stop: a refusal then leaves the container running, and no
    # waiting writer takes its data in between.
    writer, channel = to_writer(record), tracked.restart_channel
    if writer.needs_agent and channel is not None and channel.is_open:
        with admit_writer(env, record):
            await channel.request(stop_container)
        state = env.store.get(record.id).state
        if not state.has_process or state.started_ns == record.state.started_ns:
            raise Conflict(
                f"the task {record.name} has ended during the restart: see "
                f"`docker service ps {writer.service}`"
            )
    else:
        _check_manual_start(env, record)
        with admit_writer(env, record):
            await stop_container()
            await start(env, record.id)
    publish_event(env, env.store.get(record.id), "restart")


def _check_manual_start(env: ContainersEnv, record: ContainerRecord) -> None:
    if not ENDED_TASK_CONTAINERS.is_disabled_at(env.settings.compatibility_level):
        check_manual_start(to_writer(record))
