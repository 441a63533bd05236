"""Access a container's rootfs for `docker cp`, `export` and `commit`, mounting it if necessary."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import TypeVar

from engine.containers.core.container_state import Status
from engine.containers.env import ContainersEnv
from engine.containers.etc_files import get_etc_paths
from engine.containers.mounts import (
    get_mount_label,
    prepare_mounts,
    release_mounts,
    resolve_sources,
)
from engine.containers.oci_spec import add_initial_files
from engine.containers.record import ContainerRecord
from engine.containers.user_namespace import get_export_id_maps, get_id_maps
from engine.runtime.ports.archiver import (
    BindMount,
    ByteStream,
    RootfsView,
    RunningRootfs,
    StoppedRootfs,
)
from engine.volumes.mount import unmount as unmount_volume
from skep.api.errors import Conflict, NoSuchContainer, SkepError
from skep.process.tasks import run_to_completion

Result = TypeVar("Result")

_KERNEL_MOUNTS = ("/proc", "/sys", "/dev")


class RootfsUnavailable(Conflict):
    """The container is being removed."""

    def __init__(self, record: ContainerRecord) -> None:
        super().__init__(
            f"container {record.id} is {record.state.status}: its filesystem is not available"
        )


@asynccontextmanager
async def rootfs_view(
    env: ContainersEnv, record: ContainerRecord, *, mounts: bool = True
) -> AsyncIterator[RootfsView]:
    """Yield a view of a container's rootfs, including its volumes and binds if `mounts` is set.

    A stopped container's rootfs is mounted for the duration of the block, during which the
    container cannot be started or removed.

    Errors:  NoSuchContainer, RootfsUnavailable, Internal.
    """
    tracked = env.tracker.get_or_create(record.id)
    if record.state.has_process:
        yield _running_view(env, record, mounts=mounts)
        return
    async with tracked.lock:
        record = env.store.get(record.id)
        if record.state.has_process:
            yield _running_view(env, record, mounts=mounts)
            return
        if record.state.status in {Status.REMOVING, Status.DEAD}:
            raise RootfsUnavailable(record)
        if tracked.teardown is not None:
            await asyncio.shield(tracked.teardown)
            tracked.teardown = None
        try:
            yield await _mount_stopped(env, record, mounts=mounts)
        finally:
            await run_to_completion(_unmount_stopped(env, record, mounts=mounts))


async def ensure_working_directory(env: ContainersEnv, record: ContainerRecord) -> None:
    """Add the working directory to the writable layer of a container that has never run."""
    if record.state.status is Status.CREATED and record.config.WorkingDir:
        async with rootfs_view(env, record, mounts=False):
            pass


def _running_view(env: ContainersEnv, record: ContainerRecord, *, mounts: bool) -> RootfsView:
    root = env.images.snapshotter.root(record.id)
    if not mounts:
        return StoppedRootfs(root, ids=get_export_id_maps(env))
    destinations = [mount.destination for mount in record.mounts]
    hidden = [
        path
        for path in _KERNEL_MOUNTS
        if not any(target == path or target.startswith(f"{path}/") for target in destinations)
    ]
    return RunningRootfs(record.state.pid, root, hidden, get_id_maps(env, record))


async def _mount_stopped(
    env: ContainersEnv, record: ContainerRecord, *, mounts: bool
) -> RootfsView:
    root = await env.images.snapshotter.mount(record.id, get_mount_label(env, record))
    if not record.state.started_ns:
        # An error must not block access to the rootfs; `start` will report it.
        with suppress(SkepError):
            await add_initial_files(env, record, root)
    if not mounts:
        return StoppedRootfs(root, ids=get_export_id_maps(env))
    await prepare_mounts(env, record, root)
    sources = await resolve_sources(env, record)
    # Hidden mounts are a task's secrets and configs, which are deleted when it ends.
    binds = [
        BindMount(sources[mount.destination], mount.destination, mount.read_only)
        for mount in record.mounts
        if mount.destination in sources and not mount.hidden
    ]
    binds += await _list_etc_binds(env, record)
    read_only = record.host_config.ReadonlyRootfs
    return StoppedRootfs(root, binds, read_only=read_only, ids=get_id_maps(env, record))


async def _list_etc_binds(env: ContainersEnv, record: ContainerRecord) -> list[BindMount]:
    """Return bind mounts for /etc/hosts and the other files generated for the last run."""
    if not record.state.started_ns:
        return []
    try:
        paths = get_etc_paths(env, record)
    except NoSuchContainer:  # these files were removed with the network namespace's owner
        return []
    missing = await env.files.find_missing_paths(list(paths.values()))
    mounted = {mount.destination for mount in record.mounts}
    return [
        BindMount(source, destination, record.host_config.ReadonlyRootfs)
        for destination, source in paths.items()
        if source not in missing and destination not in mounted
    ]


async def _unmount_stopped(env: ContainersEnv, record: ContainerRecord, *, mounts: bool) -> None:
    if mounts:
        await release_mounts(env, record)
        for mount in record.mounts:
            if mount.volume:
                await unmount_volume(env.volumes, mount.volume, record.id)
        if record.host_config.IpcMode == "shareable":
            await env.files.unmount_shm(record.id)
    await env.images.snapshotter.unmount(record.id)


class RootfsStream:
    """A stream read from a rootfs; releases the rootfs after the last chunk or on `aclose`."""

    def __init__(self, chunks: ByteStream, cleanup: AsyncExitStack) -> None:
        self._chunks = chunks
        self._cleanup = cleanup

    def __aiter__(self) -> RootfsStream:
        return self

    async def __anext__(self) -> bytes:
        try:
            return await self._chunks.__anext__()
        except BaseException:
            await self.aclose()
            raise

    async def aclose(self) -> None:
        """Stop reading. Idempotent."""
        try:
            await self._chunks.aclose()
        finally:
            await self._cleanup.aclose()


async def read_and_keep_mounted(
    env: ContainersEnv,
    record: ContainerRecord,
    read: Callable[[RootfsView], Awaitable[Result]],
    *,
    mounts: bool = True,
) -> tuple[Result, AsyncExitStack]:
    """Call `read` on a rootfs; return its result and an exit stack that releases the rootfs."""
    async with AsyncExitStack() as stack:
        view = await stack.enter_async_context(rootfs_view(env, record, mounts=mounts))
        return await read(view), stack.pop_all()
