"""Restore containers after a daemon restart, following either a clean shutdown or a crash.

The stored records are reconciled with the state of the host: containers that are still running are
adopted (live restore), missed exits are recorded, and resources without a record are removed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

import structlog
from msgspec.structs import replace

from engine.containers.api_socket import remount_api_sockets
from engine.containers.core.container_state import Status
from engine.containers.core.restart import should_restart_at_boot
from engine.containers.env import ContainersEnv
from engine.containers.log_delivery import start_delivery
from engine.containers.network_changes import remove_unrecorded_endpoints
from engine.containers.record import ContainerRecord
from engine.containers.removal import auto_remove, delete_files
from engine.containers.start import start
from engine.containers.stop import get_stop_timeout_s, stop
from engine.containers.supervise import (
    handle_exit,
    schedule_restart,
    schedule_start_retry,
    supervise,
)
from engine.containers.teardown import teardown
from engine.core.owners import find_labelled_stack
from engine.networks.restore import restore as restore_networks
from engine.runtime.ports.runtime import MonitoredProcess, MonitorExit
from engine.settings import RuntimeBinary
from engine.volumes.mount import acquire
from engine.volumes.mount import mount as mount_volume
from engine.volumes.remove import remove as remove_volume
from engine.volumes.restore import restore_plugin_mounts
from skep.api.errors import Internal, SkepError, Unavailable

log = structlog.get_logger(__name__)

_MAX_CONCURRENT_STARTS = 4
_CLEANUP_TIMEOUT_S = 10.0
_BOOT_TIMEOUT_S = 10.0
_STOPPED_WITH_DAEMON = "the container was stopped with the daemon"


async def restore(env: ContainersEnv) -> None:
    """Load the container records, reconcile them with the host, and restore the networks.

    Call it after images and volumes are restored, before requests are served.
    """
    await env.store.load()
    _backfill_owners(env)
    await _roll_back_interrupted_creates(env)
    _acquire_volumes(env)
    adopted = _adopt_monitors(env)
    await _recover_namespaces(env, adopted)
    await restore_networks(env.networks, list(adopted))
    for container_id in adopted:
        await remove_unrecorded_endpoints(env, container_id)
    await _remove_leftovers(env, adopted)
    restore_plugin_mounts(env.volumes, adopted)
    for record in env.store.all():
        await _reconcile(env, record, adopted.get(record.id))
        if env.store.find(record.id) is not None:
            start_delivery(env, record)
    _apply_restart_policies(env)


async def wait_for_autostart(
    env: ContainersEnv, wait_for_swarm: Callable[[], Awaitable[bool]]
) -> None:
    """Wait, up to a timeout, for containers with a restart policy to start after daemon startup.

    wait_for_swarm:  returns True once the managers can assign addresses, False if they cannot.
    """
    await env.tracker.drain("boot:", _BOOT_TIMEOUT_S)
    pending_ids = [
        record.id
        for record in env.store.all()
        if record.state.status is Status.EXITED
        and env.tracker.get_or_create(record.id).restart_task
    ]
    if not pending_ids:
        return
    with suppress(TimeoutError):
        async with asyncio.timeout(_BOOT_TIMEOUT_S):
            if not await wait_for_swarm():
                return
        semaphore = asyncio.Semaphore(_MAX_CONCURRENT_STARTS)
        for container_id in pending_ids:
            env.tracker.spawn(
                _retry_start_now(env, container_id, semaphore), f"boot:{container_id}"
            )
        await env.tracker.drain("boot:", _BOOT_TIMEOUT_S)


async def shutdown(env: ContainersEnv) -> None:
    """Cancel all background tasks. Without `live-restore`, first stop the running containers."""
    if not env.settings.current.live_restore:
        env.tracker.is_closing = True
        timeout_s = env.settings.current.shutdown_timeout_s
        running = [record for record in env.store.all() if record.state.is_running]
        await asyncio.gather(*(_stop_for_shutdown(env, record, timeout_s) for record in running))
    # Let the tasks that delete removed containers and release resources finish first.
    await env.tracker.drain("erase:", _CLEANUP_TIMEOUT_S)
    await env.tracker.drain("teardown:", _CLEANUP_TIMEOUT_S)
    await env.tracker.cancel_all()


def _backfill_owners(env: ContainersEnv) -> None:
    """Set `owner` in older records from the stack label, unless that label came from the image."""
    for record in env.store.all():
        if record.owner is None and (image := env.images.store.find(record.image_id)):
            labels = (record.config.Labels or {}).items() - (image.config.Labels or {}).items()
            env.store.set(replace(record, owner=find_labelled_stack(dict(labels))))


async def _stop_for_shutdown(env: ContainersEnv, record: ContainerRecord, timeout_s: int) -> None:
    try:
        await stop(env, record.id, timeout_s=get_stop_timeout_s(record, default_s=timeout_s))
        current = env.store.find(record.id)
        if current is not None:
            # The user did not request this stop, so the restart policy applies at the next startup.
            current = replace(current, stopped_by_user=record.stopped_by_user)
            # Record an error, so that an interrupted task is not mistaken for a completed one.
            if current.is_task and not current.state.exit_code:
                current = replace(current, state=replace(current.state, error=_STOPPED_WITH_DAEMON))
            await env.store.put(current)
    except SkepError as error:
        log.warning("container.stop_failed", container_id=record.id, reason=error.message)


async def _roll_back_interrupted_creates(env: ContainersEnv) -> None:
    """Roll back interrupted creates, which left records without a writable layer."""
    ids_with_layer = env.images.snapshotter.container_ids()
    for record in env.store.all():
        if record.id in ids_with_layer and record.state.status is not Status.REMOVING:
            continue
        log.info("container.creation_undone", container_id=record.id)
        others = (other for other in env.store.all() if other.id != record.id)
        # Keep the volumes that other containers use through --volumes-from.
        shared = {mount.volume for other in others for mount in other.mounts}
        for mount in record.mounts:
            if mount.anonymous and mount.volume and mount.volume not in shared:
                await _remove_volume(env, mount.volume)
        await teardown(env, record)
        await delete_files(env, record)


async def _remove_volume(env: ContainersEnv, name: str) -> None:
    try:
        await remove_volume(env.volumes, name, force=True)
    except SkepError as error:
        log.info("container.volume_kept", volume=name, reason=error.message)


def _acquire_volumes(env: ContainersEnv) -> None:
    for record in env.store.all():
        for mount in record.mounts:
            if mount.volume and env.volumes.store.find(mount.volume) is not None:
                acquire(env.volumes, mount.volume, record.id)


def _adopt_monitors(env: ContainersEnv) -> dict[str, MonitoredProcess]:
    """Return the surviving monitors (conmon) of the containers that are recorded as running."""
    adopted = {}
    for record in env.store.all():
        if record.state.has_process:
            monitored = env.monitor.adopt(env.bundles.directory(record.id))
            if monitored is not None:
                adopted[record.id] = monitored
    return adopted


async def _recover_namespaces(env: ContainersEnv, adopted: dict[str, MonitoredProcess]) -> None:
    monitor_pids = [process.monitor_pid for process in adopted.values()]
    pids = {container_id: process.pid for container_id, process in adopted.items()}
    if keys := await env.networks.links.recover_namespaces(monitor_pids, pids):
        log.warning("network.namespaces_recovered", count=len(keys))


async def _remove_leftovers(env: ContainersEnv, adopted: dict[str, MonitoredProcess]) -> None:
    """Clean up after interrupted starts and removals, even if the container has no record.

    A container that exited while the daemon was down keeps its bundle, because `_reconcile` needs
    the exit file.
    """
    records = {record.id: record for record in env.store.all()}
    recorded_running = {record.id for record in records.values() if record.state.has_process}
    settings = env.settings.current
    default_runtime = settings.runtimes[settings.default_runtime]
    for container_id in await env.runtime.list_ids() | await env.bundles.list_ids():
        if container_id in adopted or container_id in recorded_running:
            continue
        record = records.get(container_id)
        if record is not None:
            await teardown(env, record)
        else:
            await _remove_orphan(env, container_id, default_runtime)
    for container_id in env.images.snapshotter.container_ids() - set(records):
        await env.images.snapshotter.remove(container_id)
    for container_id in await env.volumes.pins.list_ids() - set(records):
        await env.volumes.pins.release(container_id)
    for container_id in await env.files.list_ids() - set(records):
        await env.files.remove(container_id)


async def _remove_orphan(env: ContainersEnv, container_id: str, runtime: RuntimeBinary) -> None:
    log.info("container.unknown_removed", container_id=container_id)
    try:
        await env.runtime.delete(runtime, container_id)
        await env.bundles.remove(container_id)
    except SkepError as error:
        log.warning("container.sweep_failed", container_id=container_id, reason=error.message)


async def _reconcile(
    env: ContainersEnv, record: ContainerRecord, monitored: MonitoredProcess | None
) -> None:
    """Reconcile a container's record with its actual state."""
    if not record.state.has_process:
        return
    if monitored is None:
        await _record_missed_exit(env, record)
        return
    env.tracker.get_or_create(record.id).monitored = monitored
    for mount in record.mounts:
        if mount.volume:
            await mount_volume(env.volumes, mount.volume, record.id, mount.destination)
    await remount_api_sockets(env, record)
    supervise(env, record.id, monitored)


async def _record_missed_exit(env: ContainersEnv, record: ContainerRecord) -> None:
    """Record an exit that occurred while the daemon was down. A missing status implies SIGKILL."""
    exit_status = env.monitor.last_exit(env.bundles.directory(record.id))
    if exit_status is None:
        exit_status = MonitorExit(None, oom_killed=False, finished_ns=env.clock.now_ns())
    env.tracker.get_or_create(record.id).stop_requested = record.stopped_by_user
    try:
        async with env.tracker.get_or_create(record.id).lock:
            await handle_exit(env, record, exit_status)
    except Internal as error:
        # The disk is full. Continue with the exit recorded only in memory, so that clients can
        # remove containers to free space.
        log.warning("container.exit_not_written", container_id=record.id, reason=error.message)


def _apply_restart_policies(env: ContainersEnv) -> None:
    semaphore = asyncio.Semaphore(_MAX_CONCURRENT_STARTS)
    for record in env.store.all():
        if (
            record.state.status is Status.RESTARTING
            and env.tracker.get_or_create(record.id).restart_task is None
        ):
            schedule_restart(env, record)
        elif record.state.status is Status.EXITED and should_restart_at_boot(
            record.host_config.RestartPolicy,
            exit_code=record.state.exit_code,
            failures=1,
            stop_requested=record.stopped_by_user,
        ):
            env.tracker.spawn(_start(env, record.id, semaphore), f"boot:{record.id}")
        elif record.host_config.AutoRemove and record.state.status is Status.EXITED:
            env.tracker.spawn(_finish_auto_remove(env, record.id), f"erase:{record.id}")


async def _start(env: ContainersEnv, container_id: str, semaphore: asyncio.Semaphore) -> None:
    async with semaphore:
        try:
            await start(env, container_id, needs_log_server=False)
        except SkepError as error:
            log.warning(
                "container.boot_start_failed", container_id=container_id, reason=error.message
            )
            if isinstance(error, Unavailable):
                schedule_start_retry(env, container_id)


async def _retry_start_now(
    env: ContainersEnv, container_id: str, semaphore: asyncio.Semaphore
) -> None:
    """Start a container without waiting for its next retry, unless a retry already started it."""
    tracked = env.tracker.get_or_create(container_id)
    async with tracked.lock:
        if tracked.restart_task is None:
            return
        tracked.cancel_restart_task()
    await _start(env, container_id, semaphore)


async def _finish_auto_remove(env: ContainersEnv, container_id: str) -> None:
    async with env.tracker.get_or_create(container_id).lock:
        record = env.store.find(container_id)
        if record is not None and record.state.status is Status.EXITED:
            await auto_remove(env, record)
