"""Launch a container: mount its rootfs, set up its network, write its bundle, run its process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack, ExitStack
from pathlib import Path
from typing import Any

import structlog
from msgspec.structs import replace

from engine.containers.cgroups import with_cgroup_driver
from engine.containers.core.container_state import LifecycleEvent, apply_event
from engine.containers.core.health import HealthState, build_probe
from engine.containers.env import ContainersEnv
from engine.containers.etc_files import write_etc_files
from engine.containers.events import publish_event
from engine.containers.exclusive_mounts import admit_writer, with_real_paths
from engine.containers.mounts import get_mount_label, prepare_mounts
from engine.containers.oci_spec import (
    MountedRootfs,
    build_container_spec,
    prepare_rootfs,
    with_apparmor_profile,
)
from engine.containers.record import ContainerRecord
from engine.containers.sandbox import build_placeholder_endpoints, open_network
from engine.containers.secret_env import list_secret_names
from engine.containers.teardown import get_runtime, teardown
from engine.containers.tracker import TrackedContainer
from engine.networks.sandbox import Sandbox
from engine.runtime.core.runtime_errors import RuntimeFailed
from engine.runtime.ports.runtime import CreateContainer, MonitoredProcess, MonitorSpec
from skep.api.errors import SkepError
from skep.api.types.networks import EndpointSettings
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)

_UNKNOWN_EXIT_CODE = 128
_ATTACH_TIMEOUT_S = 10.0


async def launch(
    env: ContainersEnv,
    record: ContainerRecord,
    supervise: Callable[[ContainersEnv, str, MonitoredProcess], None],
) -> None:
    """Start the process of a stopped container, hand it to `supervise`, and record it as running.

    The caller holds the container's lock. A failed launch is rolled back, and its error is
    recorded with an exit code of 126, 127 or 128.
    """
    tracked = env.tracker.get_or_create(record.id)
    if tracked.teardown is not None:
        await asyncio.shield(tracked.teardown)
        tracked.teardown = None
    # The reservation also covers a rollback, which may have a process to kill.
    with ExitStack() as reservation:
        try:
            for check in env.start_checks.values():
                check(record)
            record = await with_real_paths(env, record)
            reservation.enter_context(admit_writer(env, record))
            record = await with_apparmor_profile(env, record)
            sandbox, monitored = await _start_process(env, record, tracked)
            record = _with_running_state(env, record, sandbox, monitored)
        except BaseException as error:
            await run_to_completion(_roll_back(env, record, error))
            raise
        tracked.monitored = monitored
        env.store.set(record)
    publish_event(env, record, "start")
    # Supervise before saving, so that the exit is handled even if the save fails or is cancelled.
    supervise(env, record.id, monitored)
    await run_to_completion(env.store.save(record.id))


async def _start_process(
    env: ContainersEnv, record: ContainerRecord, tracked: TrackedContainer
) -> tuple[Sandbox | None, MonitoredProcess]:
    async with AsyncExitStack() as stack:
        create, rootfs, sandbox = await _prepare_concurrently(
            _spawn_monitor(env, record, stack),
            _mount_rootfs(env, record),
            open_network(env, record),
        )
        spec = await build_container_spec(env, record, rootfs, sandbox)
        await asyncio.gather(
            write_etc_files(env, record, sandbox), env.bundles.write_config(record.id, spec)
        )
        if env.selinux is not None:
            await env.selinux.label_files(env, record, spec)
        stack.enter_context(tracked.mark_launching())
        monitored = await create()
        if links := {mount.destination: mount.link for mount in record.mounts if mount.link}:
            await env.files.mount_links(monitored.pid, links)
        await _connect_attachers(env, record.id, tracked, monitored)
        await env.runtime.start(get_runtime(env, record.runtime), record.id)
    return sandbox, monitored


async def _spawn_monitor(
    env: ContainersEnv, record: ContainerRecord, stack: AsyncExitStack
) -> CreateContainer:
    await env.files.write(record.id, {})  # creates the log directory
    config = record.config
    spec = MonitorSpec(
        container_id=record.id,
        bundle=await env.bundles.create(record.id, has_secrets=bool(list_secret_names(record))),
        runtime=with_cgroup_driver(env, get_runtime(env, record.runtime), record.host_config),
        log_path=Path(record.log_path) if record.log_path else None,
        tty=config.Tty,
        stdin=config.OpenStdin,
        leave_stdin_open=config.OpenStdin and not config.StdinOnce,
    )
    return await stack.enter_async_context(env.monitor.spawn(spec))


async def _mount_rootfs(env: ContainersEnv, record: ContainerRecord) -> MountedRootfs:
    root = await env.images.snapshotter.mount(record.id, get_mount_label(env, record))
    await prepare_mounts(env, record, root)
    return await prepare_rootfs(env, record, root)


async def _prepare_concurrently(
    spawn_monitor: Coroutine[Any, Any, CreateContainer],
    mount_rootfs: Coroutine[Any, Any, MountedRootfs],
    set_up_network: Coroutine[Any, Any, Sandbox | None],
) -> tuple[CreateContainer, MountedRootfs, Sandbox | None]:
    """Await all three steps even if one fails, so that none of them races with the rollback.

    If the caller is cancelled, the network setup is cancelled too, and all steps are still awaited.
    """
    monitor_task = asyncio.ensure_future(spawn_monitor)
    rootfs_task = asyncio.ensure_future(mount_rootfs)
    network_task = asyncio.ensure_future(set_up_network)
    steps = asyncio.gather(monitor_task, rootfs_task, network_task, return_exceptions=True)
    try:
        await asyncio.shield(steps)
    except asyncio.CancelledError:
        network_task.cancel()
        await run_to_completion(steps)
        raise
    return monitor_task.result(), rootfs_task.result(), network_task.result()


async def _connect_attachers(
    env: ContainersEnv, container_id: str, tracked: TrackedContainer, monitored: MonitoredProcess
) -> None:
    attachers, tracked.attachers = tracked.attachers, []
    for attacher in attachers:
        try:
            async with asyncio.timeout(_ATTACH_TIMEOUT_S):
                await attacher.on_created(lambda: env.monitor.attach(monitored.directory))
        except (SkepError, OSError, TimeoutError) as error:
            # A disconnected client must not prevent the start.
            log.info("container.attach_failed", container_id=container_id, reason=str(error))


def _with_running_state(
    env: ContainersEnv,
    record: ContainerRecord,
    sandbox: Sandbox | None,
    monitored: MonitoredProcess,
) -> ContainerRecord:
    state = apply_event(
        record.state,
        LifecycleEvent.STARTED,
        record.id,
        pid=monitored.pid,
        exit_code=0,
        error="",
        oom_killed=False,
        started_ns=env.clock.now_ns(),
    )
    return replace(
        record,
        state=state,
        stopped_by_user=False,
        health=HealthState() if build_probe(record.config) else None,
        endpoints=_running_endpoints(env, record, sandbox),
        ports=sandbox.ports if sandbox else {},
        sandbox_key=sandbox.netns_path if sandbox else "",
    )


def _running_endpoints(
    env: ContainersEnv, record: ContainerRecord, sandbox: Sandbox | None
) -> dict[str, EndpointSettings]:
    if sandbox is not None:
        return sandbox.endpoints
    return (
        build_placeholder_endpoints(env, "host") if record.host_config.NetworkMode == "host" else {}
    )


async def _roll_back(env: ContainersEnv, record: ContainerRecord, error: BaseException) -> None:
    await teardown(env, record)
    exit_code = error.exit_code if isinstance(error, RuntimeFailed) else _UNKNOWN_EXIT_CODE
    state = apply_event(
        record.state,
        LifecycleEvent.FAIL,
        record.id,
        pid=0,
        exit_code=exit_code,
        error=error.message if isinstance(error, SkepError) else str(error),
        finished_ns=env.clock.now_ns() if record.state.started_ns else 0,
    )
    await env.store.put(replace(record, state=state))
