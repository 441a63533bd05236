"""Containers' file trees: examined in a thread, read and written by a process locked into them."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import stat
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncIterator, Callable
from typing import TypeVar

from api.errors import Conflict, Internal, InvalidArgument, SkepError
from engine.adapters.mounts import own_working_directory
from engine.adapters.runtime.mount_namespace import (
    ContainerGone,
    OpenView,
    in_own_thread,
    open_view,
)
from engine.adapters.runtime.rootfs import RootfsFiles
from engine.adapters.trees.changes import ChangeScanner, pack_changes
from engine.adapters.trees.extract import extract
from engine.adapters.trees.pack import Packer
from engine.adapters.trees.tarwriter import MemoryOutput, SizeLimitExceeded
from engine.adapters.trees.worker import NAMESPACE, chroot_into, format_error
from engine.adapters.unpacking.source import StreamSource, compression
from engine.adapters.worker_launcher import (
    find_package_path,
    parse_worker_error,
    worker_command,
)
from engine.core.containers.container_path import NotADirectoryPath, PathMissing, TargetReadOnly
from engine.core.errors import NoSpaceLeft
from engine.core.runtime.id_maps import IdMaps
from engine.ports.archiver import (
    Chunks,
    ExtractRequest,
    FileChange,
    FileInfo,
    LayerPaths,
    RootfsView,
    RunningRootfs,
    StoppedRootfs,
)
from process.streams import send
from process.tasks import run_to_completion

Result = TypeVar("Result")

_CHUNK = 1 << 20
# Limits of copies without a separate process: reading or writing them takes milliseconds.
_SMALL = 512 << 10
_FEW_ENTRIES = 500
# Clients send pieces of 32 KiB; fewer and larger ones wake the process less often.
_WRITE = 256 << 10
_END_S = 10.0
_CHANGES_S = 600.0


class ChrootArchiver:
    """Implements `Trees`. `rootfs` creates mount points in stopped containers."""

    def __init__(self, rootfs: RootfsFiles) -> None:
        self._rootfs = rootfs
        self._zstd = find_package_path("zstandard")

    async def stat(self, view: RootfsView, path: str) -> FileInfo:
        """Return the facts of an absolute path, without following a link at its end."""
        opened, facts = await self._within(view, path, lambda: _facts(path))
        opened.close()
        return facts

    async def pack(self, view: RootfsView, path: str, name: str) -> tuple[FileInfo, Chunks]:
        """Return the facts of a path, and a tar of it whose entries begin with `name`."""
        opened, (facts, content) = await self._within(
            view, path, lambda: (_facts(path), _pack_small(path, name, view.ids))
        )
        if content is None:
            words = _text(view.ids), str(opened.root), path, name
            return facts, await _packing(opened, "pack", *words)
        opened.close()
        return facts, _Kept(content)

    async def pack_rootfs(self, view: RootfsView) -> Chunks:
        """Return a tar of the whole tree."""
        opened, _ = await self._within(view, "/", lambda: None)
        return await _packing(opened, "tree", _text(view.ids), str(opened.root))

    async def extract(
        self, view: RootfsView, order: ExtractRequest, chunks: AsyncIterator[bytes]
    ) -> None:
        """Unpack a tar (plain or compressed) while it arrives.

        In a running container with a user namespace, this has only the privileges of the
        container's own root: the container may exchange links meanwhile, and see files of the host
        that it may not write to.
        """
        head = await _first(chunks)
        error: str | None
        is_watched = isinstance(view, RunningRootfs) and view.ids is not None
        if len(head) <= _SMALL and compression(head) == "" and not is_watched:
            opened, error = await self._within(
                view, order.path, lambda: _place_small(order, head, view.ids)
            )
            opened.close()
        else:
            error = await self._place_large(view, order, _joined(head, chunks))
        if error is not None:
            raise _translated(error, order.path)

    async def _place_large(
        self, view: RootfsView, order: ExtractRequest, chunks: AsyncIterator[bytes]
    ) -> str | None:
        opened, _ = await self._within(view, order.path, lambda: None)
        try:
            owner = "{}:{}".format(*order.owner) if order.owner else ""
            namespace = "" if opened.user is None else f"{NAMESPACE}{opened.user}"
            process = await _start(
                opened, "place", namespace or _text(view.ids), str(opened.root), order.path,
                "1" if order.no_overwrite_dir_non_dir else "0", owner, self._zstd, stdin=PIPE,
            )  # fmt: skip
            try:
                await _feed(process, chunks)
                return await _ending(process)
            except BaseException:
                await run_to_completion(_kill(process))
                raise
        finally:
            opened.close()

    async def changes(self, layers: LayerPaths) -> list[FileChange]:
        """Return the differences from the layers below, parents first."""
        chunks = await _packing(None, "changes", *_arguments(layers))
        try:
            async with asyncio.timeout(_CHANGES_S):
                text = b"".join([chunk async for chunk in chunks])
        finally:
            await chunks.aclose()
        return [
            FileChange(line[1:].decode(errors="replace"), int(line[:1]))
            for line in text.split(b"\0")[:-1]
        ]

    async def write_changes(self, layers: LayerPaths, file: int) -> None:
        """Write the differences into an open file, as a layer (OCI image spec, layer.md)."""
        is_done = await in_own_thread(lambda: _write_small_layer(layers, file), lambda _: None)
        if is_done:
            return
        process = await _start(None, "layer", _text(layers.ids), *_arguments(layers), stdout=file)
        try:
            error = await _ending(process)
        finally:
            await run_to_completion(_kill(process))
        if error is not None:
            if error.splitlines()[-1].startswith("space "):
                raise NoSpaceLeft("the data root cannot take the image")
            raise _translated(error, "")

    async def _within(
        self, view: RootfsView, path: str, work: Callable[[], Result]
    ) -> tuple[OpenView, Result]:
        """Open a tree, and run quick work in a thread whose root it is; return both.

        The work must not import modules: they would come from the container.
        """
        await self._make_places(view)

        def run() -> tuple[OpenView, Result]:
            opened = open_view(view)
            try:
                return opened, work()
            except BaseException:
                opened.close()
                raise

        try:
            return await in_own_thread(run, lambda result: result[0].close())
        except OSError as error:
            raise _refusal(error, path) from error

    async def _make_places(self, view: RootfsView) -> None:
        """Create the mount points, as a start would, in a container that never started."""
        if isinstance(view, StoppedRootfs):
            for bind in view.binds:
                is_file = await asyncio.to_thread(os.path.isfile, bind.source)
                await self._rootfs.make_mount_point(view.root, bind.destination, is_file=is_file)


class _Kept:
    """Chunks of bytes in memory."""

    def __init__(self, content: bytes) -> None:
        self._content = content

    def __aiter__(self) -> _Kept:
        return self

    async def __anext__(self) -> bytes:
        if not self._content:
            raise StopAsyncIteration
        content, self._content = self._content, b""
        return content

    async def aclose(self) -> None:
        """Discard the chunks."""
        self._content = b""


class _Output:
    """The stdout of a process; closing it ends the process and releases the mounts."""

    def __init__(self, process: Process, view: OpenView | None) -> None:
        self._process = process
        self._view = view

    def __aiter__(self) -> _Output:
        return self

    async def __anext__(self) -> bytes:
        assert self._process.stdout is not None
        chunk = await self._process.stdout.read(_CHUNK)
        if chunk:
            return chunk
        error = await _ending(self._process)
        await self.aclose()
        if error is not None:
            raise _translated(error, "")
        raise StopAsyncIteration

    async def aclose(self) -> None:
        """End the process, unless it has ended."""
        try:
            await run_to_completion(_kill(self._process))
        finally:
            if self._view is not None:
                view, self._view = self._view, None
                view.close()


async def _packing(view: OpenView | None, *words: str) -> Chunks:
    try:
        return _Output(await _start(view, *words), view)
    except BaseException:
        if view is not None:
            view.close()
        raise


async def _start(
    view: OpenView | None, *words: str, stdin: int = DEVNULL, stdout: int = PIPE
) -> Process:
    held = (view.root, view.user) if view is not None else ()
    passed = [each for each in held if each is not None]
    try:
        return await asyncio.create_subprocess_exec(
            *worker_command("archive", *words),
            stdin=stdin, stdout=stdout, stderr=PIPE, pass_fds=passed, limit=2 * _CHUNK,
        )  # fmt: skip
    except OSError as error:
        raise Internal(f"cannot start the process that reads files: {error}") from error


async def _feed(process: Process, chunks: AsyncIterator[bytes]) -> None:
    """Send the tar to the process; if it ends early, its error output has the reason."""
    assert process.stdin is not None
    gathered: list[bytes] = []
    size = 0
    try:
        async for chunk in chunks:
            gathered.append(chunk)
            size += len(chunk)
            if size >= _WRITE:
                await send(process.stdin, *gathered)
                gathered, size = [], 0
        await send(process.stdin, *gathered)
    except (BrokenPipeError, ConnectionResetError):
        return
    finally:
        process.stdin.close()


async def _ending(process: Process) -> str | None:
    """Wait for the end of a process; return its error, None if there is none."""
    assert process.stderr is not None
    stderr = await process.stderr.read(1 << 16)
    return None if await process.wait() == 0 else parse_worker_error(stderr).strip()


async def _kill(process: Process) -> None:
    if process.returncode is not None:
        return
    with contextlib.suppress(ProcessLookupError):
        process.kill()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_END_S):
            await process.wait()


def _facts(path: str) -> FileInfo:
    found = os.lstat(path)
    target = os.path.realpath(path) if stat.S_ISLNK(found.st_mode) else ""
    return FileInfo(found.st_size, found.st_mode, found.st_mtime_ns, target)


def _pack_small(path: str, name: str, ids: IdMaps | None) -> bytes | None:
    """Return the tar of a path; None if it is too large, or if the worker must report an error."""
    output = MemoryOutput(_SMALL)
    try:
        Packer(output, ids).path(path, os.fsencode(name))
        return output.content()
    except (SizeLimitExceeded, OSError):
        return None


def _write_small_layer(layers: LayerPaths, file: int) -> bool:
    """Write the tar of a layer; False if it is too large, or the worker must report an error.

    Call it in a separate thread: it is locked into the layer, like the worker.
    """
    opened: list[int] = []
    try:
        own_working_directory()
        for path in (layers.upper, *layers.lowers):
            opened.append(os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC))
        chroot_into(opened[0])
        scanner = ChangeScanner(frozenset(map(os.fsencode, layers.placeholders)), _FEW_ENTRIES)
        scanner.scan(opened[0], opened[1:])
        output = MemoryOutput(_SMALL)
        pack_changes(Packer(output, layers.ids), opened[0], scanner)
        content = output.content()
    except (SizeLimitExceeded, OSError):
        return False
    finally:
        for each in opened:
            os.close(each)
    with open(file, "wb", closefd=False) as written:
        written.write(content)
    return True


def _place_small(order: ExtractRequest, content: bytes, ids: IdMaps | None) -> str | None:
    """Unpack a small tar; return an error in the worker's form."""
    os.umask(0)  # of this thread only, like its root
    source = StreamSource(iter((content,)))
    try:
        extract(
            source,
            order.path,
            no_overwrite_dir_non_dir=order.no_overwrite_dir_non_dir,
            owner=order.owner,
            ids=ids,
        )
    except (OSError, ValueError) as error:
        return format_error(error)
    return None


async def _first(chunks: AsyncIterator[bytes]) -> bytes:
    """Return a small upload completely, of a larger one slightly more than the limit."""
    head = bytearray()
    async for chunk in chunks:
        head += chunk
        if len(head) > _SMALL:
            break
    return bytes(head)


async def _joined(head: bytes, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    yield head
    async for chunk in chunks:
        yield chunk


def _text(ids: IdMaps | None) -> str:
    return ids.text() if ids else ""


def _arguments(layers: LayerPaths) -> list[str]:
    return ["\n".join(layers.placeholders), str(layers.upper), *map(str, layers.lowers)]


def _refusal(error: OSError, path: str) -> SkepError:
    if isinstance(error, ContainerGone):
        return Conflict("the container ended meanwhile")
    if error.errno in {errno.ENOENT, errno.ELOOP}:
        return PathMissing(path)
    if error.errno == errno.ENOTDIR:
        return NotADirectoryPath(path)
    if error.errno == errno.ENAMETOOLONG:
        return InvalidArgument(f"{path[:64]}...: file name too long")
    return Internal(f"cannot enter the container's files: {error}")


def _translated(words: str, path: str) -> SkepError:
    """Return the error for the worker's last line."""
    kind, _, text = words.splitlines()[-1].partition(" ")
    match kind:
        case "missing":
            return PathMissing(path) if text.startswith(f"{path}:") else InvalidArgument(text)
        case "readonly":
            return TargetReadOnly()
        case "invalid" | "busy":
            return InvalidArgument(text)
        case "space":
            return Internal(f"{text.rpartition(':')[0]}: no space left on device")
        case _:
            return Internal(f"cannot copy files: {text}")
