"""What a command is shown beside its tree: the mounts of RUN, made ready."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path

from api.errors import InvalidArgument
from api.ids import new_id
from engine.builder.cache.record import LayerChain
from engine.builder.executor.executor import RunExecutor
from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.mounts import FileAccess
from engine.builder.plan.steps import CopyFiles, CopyPart, Mount, Source, StepFiles
from engine.builder.snapshots.mount_points import MountPoint
from engine.core.runtime.oci_mounts import SpecMount

_AGENT = "SSH_AUTH_SOCK"


@dataclass(slots=True)
class Shown:
    """Mounts for the runtime, the places in the tree that they need, and variables."""

    mounts: list[SpecMount] = field(default_factory=list)
    places: list[MountPoint] = field(default_factory=list)
    variables: list[str] = field(default_factory=list)

    def add(self, mount: SpecMount, *, is_file: bool) -> None:
        """Add a mount with its place."""
        self.mounts.append(mount)
        self.places.append(MountPoint(mount.destination, is_file))


class _Making:
    """Makes the mounts of one command; what it makes is undone with `undo`."""

    def __init__(
        self,
        executor: RunExecutor,
        key: str,
        trees: Mapping[str, LayerChain],
        undo: AsyncExitStack,
        *,
        is_anew: bool,
    ) -> None:
        self._executor = executor
        self._is_anew = is_anew
        self._env = executor.env
        self._pins = executor.env.pins
        self._key = key
        self._trees = trees
        self._undo = undo
        self._count = 0
        self.shown = Shown()

    async def add(self, mount: Mount) -> None:
        """Make one mount. Errors: InvalidArgument, NotFound, Internal."""
        match mount.kind:
            case "bind":
                await self._bind(mount)
            case "cache":
                await self._cache(mount)
            case "tmpfs":
                size = [f"size={mount.size_bytes}"] if mount.size_bytes else []
                options = ("exec", "dev", "nosuid", *size)
                self.shown.add(SpecMount(destination=mount.target, options=options), is_file=False)
            case "secret":
                await self._secret(mount)
            case "ssh":
                await self._agent(mount)
            case _:
                raise InvalidArgument(f"unsupported mount type {mount.kind!r}")

    async def _bind(self, mount: Mount) -> None:
        assert mount.source is not None
        found = await self._inside(mount.source, mount.source_path, writable=not mount.read_only)
        spec = SpecMount(destination=mount.target, source=str(found), read_only=mount.read_only)
        self.shown.add(spec, is_file=found.is_file())

    async def _inside(self, source: Source, path: str, *, writable: bool) -> Path:
        """Return a place in a source; with `writable` in a copy of it that goes with the command.

        Errors:  NotFound.
        """
        if isinstance(source, StepFiles):
            base = await self._tree(self._trees[source.step], writable=writable)
        else:
            base = (await self._executor.open_source(source)).root
            if writable:
                base = await self._env.snapshotter.create_over_directory(self._scratch(), base)
        if path.strip("/") in {"", "."}:
            return base
        return await self._pins.pin(self._key, self._number(), base, path, is_root=True)

    async def _tree(self, tree: LayerChain, *, writable: bool) -> Path:
        if writable:
            return await self._env.snapshotter.create_snapshot(
                self._scratch(), self._env.cache.disk_names(tree)
            )
        view = await self._pins.create_mount_point(self._key, self._number())
        reading = self._env.snapshotter.open_layers(self._env.cache.disk_names(tree), view)
        await self._undo.enter_async_context(reading)
        return view

    async def _cache(self, mount: Mount) -> None:
        cache_id = mount.id or mount.target
        if "\0" in cache_id:
            raise InvalidArgument("invalid id of a cache mount: it has a zero byte")
        if self._is_anew and cache_id not in self._executor.reset_cache_ids:
            self._executor.reset_cache_ids.add(cache_id)
            await self._env.cache_dirs.retire(cache_id)

        async def fill(folder: Path) -> None:
            assert mount.source is not None
            files = FileTree(await self._inside(mount.source, "/", writable=False))
            content = CopyPart(source=mount.source, paths=(f"{mount.source_path.rstrip('/')}/",))
            copy = CopyFiles(parts=(content,), destination="/")
            ids = self._env.settings.current.id_maps
            await self._env.files.copy([files], copy, NewLayer(folder), ids)

        access = FileAccess(mount.uid, mount.gid, mount.mode)
        lent = self._env.cache_dirs.lend(
            cache_id, mount.sharing, access, fill if mount.source is not None else None
        )
        folder = await self._undo.enter_async_context(lent)
        spec = SpecMount(destination=mount.target, source=str(folder), read_only=mount.read_only)
        self.shown.add(spec, is_file=False)

    async def _secret(self, mount: Mount) -> None:
        content = await self._executor.client.secret(mount.id)
        if content is None:
            if mount.is_required:
                raise InvalidArgument(f"secret {mount.id}: not found")
            return
        if mount.variable:
            value = content.decode(errors="surrogateescape")
            self.shown.variables.append(f"{mount.variable}={value}")
        if mount.target:
            place = await self._pins.create_mount_point(self._key, self._number())
            access = FileAccess(mount.uid, mount.gid, mount.mode)
            (path,) = await self._env.mounts.write_secrets(place, [(content, access)])
            spec = SpecMount(destination=mount.target, source=str(path), read_only=True)
            self.shown.add(spec, is_file=True)

    async def _agent(self, mount: Mount) -> None:
        agent_id = mount.id or "default"
        if not await self._executor.client.has_ssh_agent(agent_id):
            if mount.is_required:
                raise InvalidArgument(f"unset ssh forward key {agent_id}")
            return

        async def exchange(sent: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
            return await self._executor.client.forward_ssh_agent(agent_id, sent)

        place = await self._pins.create_mount_point(self._key, self._number())
        access = FileAccess(mount.uid, mount.gid, mount.mode)
        listening = self._env.mounts.listen(place, access, exchange)
        path = await self._undo.enter_async_context(listening)
        spec = SpecMount(destination=mount.target, source=str(path), read_only=False)
        self.shown.add(spec, is_file=True)
        if not any(each.startswith(f"{_AGENT}=") for each in self.shown.variables):
            self.shown.variables.append(f"{_AGENT}={mount.target}")

    def _number(self) -> int:
        self._count += 1
        return self._count

    def _scratch(self) -> str:
        """Return the name of a writable tree that goes with the command."""
        name = new_id()
        self._undo.push_async_callback(self._env.snapshotter.discard, name)
        return name


async def show(
    executor: RunExecutor,
    key: str,
    mounts: Sequence[Mount],
    trees: Mapping[str, LayerChain],
    undo: AsyncExitStack,
    *,
    is_anew: bool = False,
) -> Shown:
    """Make the mounts of a command ready; `undo` takes all of it away. `key` is the command's.

    A step that is made anew (`--no-cache`) finds its cache directories empty the first time.
    Secrets are asked for now, not earlier.
    Errors:  InvalidArgument (a secret or agent that is required), NotFound (a source), Internal.
    """
    making = _Making(executor, key, trees, undo, is_anew=is_anew)
    if mounts:
        undo.push_async_callback(executor.env.pins.release, key)
    for mount in mounts:
        await making.add(mount)
    return making.shown
