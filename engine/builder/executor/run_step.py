"""Run the command of a RUN step in a container."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from contextlib import AsyncExitStack
from pathlib import Path

from msgspec.structs import replace

from engine.builder.cache.record import LayerChain
from engine.builder.dockerfile.errors import StepFailed
from engine.builder.executor.emulation import StderrTail, check_binary_platform
from engine.builder.executor.executor import RunExecutor
from engine.builder.executor.run_mounts import RunMounts, prepare_mounts
from engine.builder.executor.runc import OutputHandler, RunRequest
from engine.builder.executor.step_container import (
    create_container_record,
    create_runtime_spec,
    render_etc_files,
)
from engine.builder.plan.steps import RunCommand
from engine.builder.snapshots.mount_points import MountStub
from engine.containers.cgroups import with_cgroup_driver
from engine.containers.oci_spec import MountedRootfs, lookup_user
from engine.containers.record import ContainerRecord
from engine.containers.teardown import get_runtime
from engine.networks.sandbox import Sandbox
from engine.runtime.core.oci_mounts import SpecMount
from engine.runtime.core.runtime_errors import RuntimeFailed
from engine.runtime.core.users import ProcessUser
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Expired
from skep.process.tasks import run_to_completion

_ETC_FILES = ("hosts", "resolv.conf")
# These mount points are excluded from the step's layer. The mount points of /dev, /proc and /sys
# do remain in the layer, as in BuildKit.
_ETC_MOUNT_POINTS = tuple(MountStub(f"/etc/{name}", is_file=True) for name in _ETC_FILES)


async def run_command(
    executor: RunExecutor,
    snapshot_id: str,
    parents: LayerChain,
    command: RunCommand,
    results: Mapping[str, LayerChain],
    output: OutputHandler,
    *,
    no_cache: bool = False,
) -> None:
    """Run a command in the new snapshot `snapshot_id`, which then holds its changes.

    Its mounts and its sandbox are released, even on cancellation. The caller commits or discards
    the snapshot.

    Errors:  StepFailed (a non-zero exit code), RuntimeFailed (no such binary),
             UnsupportedBinaryPlatform, Expired (the step timeout), and mount and network errors.
    """
    containers = executor.env.containers
    container = create_container_record(
        containers, snapshot_id, command, executor.host_config, executor.options
    )
    if executor.env.access is not UNRESTRICTED:
        container = executor.env.access.confine(container)
    async with AsyncExitStack() as cleanup:
        run_mounts = await prepare_mounts(
            executor, snapshot_id, command.mounts, results, cleanup, no_cache=no_cache
        )
        # Acquire the semaphore after preparing the mounts, which may wait for a locked cache mount.
        await cleanup.enter_async_context(executor.env.running_steps.semaphore)
        sandbox = await cleanup.enter_async_context(executor.sandboxes.lease(container))
        layers = executor.env.cache.disk_names(parents)
        root = await executor.env.snapshotter.create_snapshot(
            snapshot_id, layers, [*_ETC_MOUNT_POINTS, *run_mounts.mount_points]
        )
        rootfs = MountedRootfs(root, await _resolve_user(executor, container, root))
        stderr_tail = StderrTail(output)
        try:
            exit_code = await _run_container(
                executor, container, rootfs, sandbox, run_mounts, command, stderr_tail
            )
        except RuntimeFailed:
            await check_binary_platform(containers, root, command.arguments, command.environment)
            raise
        if exit_code != 0 and stderr_tail.has_exec_error():
            await check_binary_platform(containers, root, command.arguments, command.environment)
    if exit_code != 0:
        command_line = json.dumps(" ".join(command.arguments), ensure_ascii=False)
        raise StepFailed(
            f"process {command_line} did not complete successfully: exit code: {exit_code}",
            exit_code,
        )


async def _resolve_user(
    executor: RunExecutor, container: ContainerRecord, root: Path
) -> ProcessUser:
    """Resolve the command's user. The default is root, whatever /etc/passwd contains."""
    if not container.config.User:
        return ProcessUser()
    return await lookup_user(executor.env.containers, root, container.config.User, None)


async def _run_container(
    executor: RunExecutor,
    container: ContainerRecord,
    rootfs: MountedRootfs,
    sandbox: Sandbox | None,
    run_mounts: RunMounts,
    command: RunCommand,
    output: OutputHandler,
) -> int:
    env = executor.env
    config = container.config
    variables = [*(config.Env or []), *run_mounts.variables]
    container = replace(container, config=replace(config, Env=variables))
    bundle = env.containers.bundles.directory(container.id)
    destinations = {mount.destination for mount in run_mounts.mounts}
    etc_mounts = [
        SpecMount(destination=f"/etc/{name}", source=str(bundle / name), read_only=True)
        for name in _ETC_FILES
        if f"/etc/{name}" not in destinations
    ]
    spec = await create_runtime_spec(
        env.containers, container, rootfs, sandbox, [*run_mounts.mounts, *etc_mounts]
    )
    runtime = get_runtime(env.containers, container.runtime)
    request = RunRequest(
        container_id=container.id,
        bundle=bundle,
        runtime=with_cgroup_driver(env.containers, runtime, container.host_config),
        files=render_etc_files(env.containers, container, sandbox),
    )
    try:
        await env.containers.bundles.create(container.id)
        await env.containers.bundles.write_config(container.id, spec)
        timeout_s = env.settings.current.builder.step_timeout_s or None
        async with asyncio.timeout(timeout_s):
            return await env.runner.run(request, output)
    except TimeoutError as error:
        raise Expired(
            f"the command ran longer than the daemon's limit of {timeout_s} seconds"
        ) from error
    finally:
        await run_to_completion(_remove_container(executor, request))


async def _remove_container(executor: RunExecutor, request: RunRequest) -> None:
    containers = executor.env.containers
    await containers.runtime.delete(request.runtime, request.container_id)
    await containers.bundles.remove(request.container_id)
