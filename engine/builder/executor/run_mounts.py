"""Prepare the mounts of `RUN --mount`: `type=bind`, `cache`, `tmpfs`, `secret` and `ssh`.

`RUN --mount=type=secret` and `RUN --mount=type=ssh` are served by the client's session.
`RUN --mount=type=cache` leases a directory that persists between builds.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from engine.builder.cache.record import LayerChain
from engine.builder.executor.executor import RunExecutor
from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.mounts import FilePermissions
from engine.builder.plan.steps import CopyFiles, CopyPart, Mount, Source, StepFiles
from engine.builder.snapshots.mount_points import MountStub
from engine.runtime.core.oci_mounts import SpecMount
from skep.api.errors import InvalidArgument
from skep.api.ids import new_id

_SSH_AUTH_SOCK = "SSH_AUTH_SOCK"


@dataclass(slots=True)
class RunMounts:
    """The OCI mounts of a command, their mount points, and the variables that they add."""

    mounts: list[SpecMount] = field(default_factory=list)
    mount_points: list[MountStub] = field(default_factory=list)
    variables: list[str] = field(default_factory=list)

    def add(self, mount: SpecMount, *, is_file: bool) -> None:
        """Add a mount and its mount point."""
        self.mounts.append(mount)
        self.mount_points.append(MountStub(mount.destination, is_file))


class _MountPreparer:
    """Prepares the mounts of one command, and registers their removal with `cleanup`."""

    def __init__(
        self,
        executor: RunExecutor,
        command_id: str,
        results: Mapping[str, LayerChain],
        cleanup: AsyncExitStack,
        *,
        no_cache: bool,
    ) -> None:
        self._executor = executor
        self._no_cache = no_cache
        self._env = executor.env
        self._command_id = command_id
        self._results = results
        self._cleanup = cleanup
        self._mount_count = 0
        self.run_mounts = RunMounts()

    async def add(self, mount: Mount) -> None:
        """Prepare one mount. Errors: InvalidArgument, NotFound, Internal."""
        match mount.kind:
            case "bind":
                await self._add_bind(mount)
            case "cache":
                await self._add_cache(mount)
            case "tmpfs":
                size = [f"size={mount.size_bytes}"] if mount.size_bytes else []
                options = ("exec", "dev", "nosuid", *size)
                self.run_mounts.add(
                    SpecMount(destination=mount.target, options=options), is_file=False
                )
            case "secret":
                await self._add_secret(mount)
            case "ssh":
                await self._add_ssh(mount)
            case _:
                raise InvalidArgument(f"unsupported mount type {mount.kind!r}")

    async def _add_bind(self, mount: Mount) -> None:
        assert mount.source is not None
        path = await self._resolve_source(
            mount.source, mount.source_path, writable=not mount.read_only
        )
        spec = SpecMount(destination=mount.target, source=str(path), read_only=mount.read_only)
        self.run_mounts.add(spec, is_file=path.is_file())

    async def _resolve_source(self, source: Source, path: str, *, writable: bool) -> Path:
        """Return the host path of `path` inside a mount's source: a stage, an image or a context.

        With `writable`, the path is in a temporary snapshot, so writes do not change the source.

        Errors:  NotFound.
        """
        if isinstance(source, StepFiles):
            base = await self._mount_layers(self._results[source.step], writable=writable)
        else:
            base = (await self._executor.open_source(source)).root
            if writable:
                base = await self._env.snapshotter.create_over_directory(
                    self._new_snapshot_id(), base
                )
        if path.strip("/") in {"", "."}:
            return base
        return await self._env.pins.pin(
            self._command_id, self._next_mount_index(), base, path, is_root=True
        )

    async def _mount_layers(self, chain: LayerChain, *, writable: bool) -> Path:
        if writable:
            return await self._env.snapshotter.create_snapshot(
                self._new_snapshot_id(), self._env.cache.disk_names(chain)
            )
        mount_point = await self._create_mount_point()
        layers = self._env.snapshotter.open_layers(self._env.cache.disk_names(chain), mount_point)
        await self._cleanup.enter_async_context(layers)
        return mount_point

    async def _add_cache(self, mount: Mount) -> None:
        cache_id = mount.id or mount.target
        if "\0" in cache_id:
            raise InvalidArgument("invalid cache mount id: must not contain NUL")
        if self._no_cache and cache_id not in self._executor.reset_cache_ids:
            self._executor.reset_cache_ids.add(cache_id)
            await self._env.cache_dirs.invalidate(cache_id)

        async def populate(directory: Path) -> None:
            assert mount.source is not None
            files = FileTree(await self._resolve_source(mount.source, "/", writable=False))
            content = CopyPart(source=mount.source, paths=(f"{mount.source_path.rstrip('/')}/",))
            copy = CopyFiles(parts=(content,), destination="/")
            id_maps = self._env.settings.current.id_maps
            await self._env.files.copy([files], copy, NewLayer(directory), id_maps)

        permissions = FilePermissions(mount.uid, mount.gid, mount.mode)
        lease = self._env.cache_dirs.lease(
            cache_id, mount.sharing, permissions, populate if mount.source is not None else None
        )
        directory = await self._cleanup.enter_async_context(lease)
        spec = SpecMount(destination=mount.target, source=str(directory), read_only=mount.read_only)
        self.run_mounts.add(spec, is_file=False)

    async def _add_secret(self, mount: Mount) -> None:
        content = await self._executor.client.secret(mount.id)
        if content is None:
            if mount.is_required:
                raise InvalidArgument(f"secret {mount.id}: not found")
            return
        if mount.variable:
            value = content.decode(errors="surrogateescape")
            self.run_mounts.variables.append(f"{mount.variable}={value}")
        if mount.target:
            directory = await self._create_mount_point()
            permissions = FilePermissions(mount.uid, mount.gid, mount.mode)
            (path,) = await self._env.mounts.write_secrets(directory, [(content, permissions)])
            spec = SpecMount(destination=mount.target, source=str(path), read_only=True)
            self.run_mounts.add(spec, is_file=True)

    async def _add_ssh(self, mount: Mount) -> None:
        agent_id = mount.id or "default"
        if not await self._executor.client.has_ssh_agent(agent_id):
            if mount.is_required:
                raise InvalidArgument(f"unset ssh forward key {agent_id}")
            return

        forward = partial(self._executor.client.forward_ssh_agent, agent_id)
        directory = await self._create_mount_point()
        permissions = FilePermissions(mount.uid, mount.gid, mount.mode)
        listener = self._env.mounts.listen(directory, permissions, forward)
        path = await self._cleanup.enter_async_context(listener)
        spec = SpecMount(destination=mount.target, source=str(path), read_only=False)
        self.run_mounts.add(spec, is_file=True)
        if not any(
            variable.startswith(f"{_SSH_AUTH_SOCK}=") for variable in self.run_mounts.variables
        ):
            self.run_mounts.variables.append(f"{_SSH_AUTH_SOCK}={mount.target}")

    async def _create_mount_point(self) -> Path:
        return await self._env.pins.create_mount_point(self._command_id, self._next_mount_index())

    def _next_mount_index(self) -> int:
        self._mount_count += 1
        return self._mount_count

    def _new_snapshot_id(self) -> str:
        """Return the ID for a temporary snapshot, which is discarded after the command."""
        snapshot_id = new_id()
        self._cleanup.push_async_callback(self._env.snapshotter.discard, snapshot_id)
        return snapshot_id


async def prepare_mounts(
    executor: RunExecutor,
    command_id: str,
    mounts: Sequence[Mount],
    results: Mapping[str, LayerChain],
    cleanup: AsyncExitStack,
    *,
    no_cache: bool = False,
) -> RunMounts:
    """Prepare a command's mounts; `cleanup` removes them.

    `command_id` identifies the command's temporary mount points. `results` maps the ID of each
    finished step to its layers.

    With `no_cache`, each cache mount is emptied the first time that the build uses it. Secrets are
    requested from the client here, so a cached step never requests them.

    Errors:  InvalidArgument (a required secret or SSH agent is missing), NotFound (a source),
             Internal.
    """
    preparer = _MountPreparer(executor, command_id, results, cleanup, no_cache=no_cache)
    if mounts:
        cleanup.push_async_callback(executor.env.pins.release, command_id)
    for mount in mounts:
        await preparer.add(mount)
    return preparer.run_mounts
