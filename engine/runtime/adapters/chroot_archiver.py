"""Read and write a container's rootfs for `docker cp`, `export`, `diff` and `commit`.

All access happens inside a chroot, so that symlinks cannot escape the rootfs. Small jobs run in a
thread; larger jobs run in a worker process (`archive_worker.py`).
"""

from __future__ import annotations

import asyncio
import errno
import os
import stat
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from typing import TypeVar

from engine.adapters.mounts import unshare_working_directory
from engine.adapters.own_thread import run_in_new_thread
from engine.adapters.trees.changes import ChangeScanner, pack_changes
from engine.adapters.trees.extract import extract
from engine.adapters.trees.pack import Packer
from engine.adapters.trees.tarwriter import MemoryTarWriter, SizeLimitExceeded
from engine.adapters.trees.worker import NAMESPACE_PREFIX, chroot_into, format_error
from engine.adapters.unpacking.source import StreamSource, detect_compression
from engine.adapters.worker_launcher import find_package_path
from engine.core.container_path import NotADirectoryPath, PathNotFound, TargetReadOnly
from engine.core.id_maps import IdMaps
from engine.runtime.adapters.archive_worker import ArchiveWorker
from engine.runtime.adapters.mount_namespace import ContainerGone, RootfsHandle, open_rootfs
from engine.runtime.adapters.rootfs import RootfsFiles
from engine.runtime.ports.archiver import (
    ByteStream,
    ExtractRequest,
    FileChange,
    FileInfo,
    LayerPaths,
    RootfsView,
    RunningRootfs,
    StoppedRootfs,
)
from skep.api.errors import Conflict, Internal, InvalidArgument, NoSpaceLeft, SkepError
from skep.api.http.protocol import DetachedBody
from skep.api.http.request_body import RequestBody

Result = TypeVar("Result")

# Copies within these limits take milliseconds, and need no worker process.
_MAX_THREAD_BYTES = 512 << 10
_MAX_THREAD_ENTRIES = 500
_CHANGES_TIMEOUT_S = 600.0


class ChrootArchiver:
    """Implements `Archiver`. Uses `rootfs` to create mount points in stopped containers."""

    def __init__(self, rootfs: RootfsFiles) -> None:
        self._rootfs = rootfs
        self._zstd_path = find_package_path("zstandard")

    async def stat(self, view: RootfsView, path: str) -> FileInfo:
        """Stat an absolute path, without following a final symlink."""
        handle, info = await self._run_in_rootfs(view, path, lambda: _lstat(path))
        handle.close()
        return info

    async def pack(self, view: RootfsView, path: str, name: str) -> tuple[FileInfo, ByteStream]:
        """Return a path's stat result, and a tar of it whose entries start with `name`."""
        handle, (info, content) = await self._run_in_rootfs(
            view, path, lambda: (_lstat(path), _pack_small(path, name, view.ids))
        )
        if content is None:
            args = _format_id_maps(view.ids), str(handle.root), path, name
            return info, _stream_worker_output(handle, "pack", *args)
        handle.close()
        return info, _MemoryStream(content)

    async def pack_rootfs(self, view: RootfsView) -> ByteStream:
        """Return a tar of the whole rootfs."""
        handle, _ = await self._run_in_rootfs(view, "/", lambda: None)
        return _stream_worker_output(handle, "tree", _format_id_maps(view.ids), str(handle.root))

    async def extract(
        self, view: RootfsView, request: ExtractRequest, chunks: AsyncIterator[bytes]
    ) -> None:
        """Extract a plain or compressed tar as it arrives.

        If a running container has a user namespace, extraction has only the privileges of the
        container's root user. The container could otherwise swap a symlink to redirect a write
        to a mounted host file that it is not allowed to modify.
        """
        head = await _read_head(chunks)
        error_message: str | None
        needs_user_namespace = isinstance(view, RunningRootfs) and view.ids is not None
        if (
            len(head) <= _MAX_THREAD_BYTES
            and detect_compression(head) == ""
            and not needs_user_namespace
        ):
            handle, error_message = await self._run_in_rootfs(
                view, request.path, lambda: _extract_small(request, head, view.ids)
            )
            handle.close()
        else:
            error_message = await self._extract_large(view, request, head, chunks)
        if error_message is not None:
            raise _translate_worker_error(error_message, request.path)

    async def _extract_large(
        self, view: RootfsView, request: ExtractRequest, head: bytes, chunks: AsyncIterator[bytes]
    ) -> str | None:
        handle, _ = await self._run_in_rootfs(view, request.path, lambda: None)
        try:
            # The worker reads the client's socket itself if it can, which saves three copies.
            body = await chunks.detach() if isinstance(chunks, RequestBody) else None
            owner = "{}:{}".format(*request.owner) if request.owner else ""
            namespace = "" if handle.userns_fd is None else f"{NAMESPACE_PREFIX}{handle.userns_fd}"
            worker = ArchiveWorker(
                "place", namespace or _format_id_maps(view.ids), str(handle.root), request.path,
                "1" if request.no_overwrite_dir_non_dir else "0", owner, self._zstd_path,
                _format_body_argument(body) if body else "",
                descriptors=(*handle.inherited, body.descriptor) if body else handle.inherited,
            )  # fmt: skip
            async with aclosing(worker):
                await worker.write_all(_prepend(head + body.buffered if body else head, chunks))
                return await worker.wait()
        finally:
            handle.close()

    async def changes(self, layers: LayerPaths) -> list[FileChange]:
        """Diff the writable layer against the lower layers, listing parent directories first."""
        chunks = _WorkerOutput(ArchiveWorker("changes", *_format_layer_arguments(layers)), None)
        try:
            async with asyncio.timeout(_CHANGES_TIMEOUT_S):
                output = b"".join([chunk async for chunk in chunks])
        finally:
            await chunks.aclose()
        return [
            FileChange(line[1:].decode(errors="replace"), int(line[:1]))
            for line in output.split(b"\0")[:-1]
        ]

    async def write_changes(self, layers: LayerPaths, file: int) -> None:
        """Write the diff to the descriptor `file` as a layer tar (OCI image spec, layer.md)."""
        if await run_in_new_thread(lambda: _write_small_layer(layers, file)):
            return
        arguments = _format_id_maps(layers.ids), *_format_layer_arguments(layers)
        async with aclosing(ArchiveWorker("layer", *arguments, output=file)) as worker:
            error_message = await worker.wait()
        if error_message is not None:
            if error_message.splitlines()[-1].startswith("space "):
                raise NoSpaceLeft("the data root is too full to store the image")
            raise _translate_worker_error(error_message, "")

    async def _run_in_rootfs(
        self, view: RootfsView, path: str, work: Callable[[], Result]
    ) -> tuple[RootfsHandle, Result]:
        """Run `work` in a thread chrooted to a rootfs; return the rootfs handle and the result.

        The work must not import modules: they would be loaded from the container's files.
        """
        await self._create_mount_points(view)

        def run() -> tuple[RootfsHandle, Result]:
            handle = open_rootfs(view)
            try:
                return handle, work()
            except BaseException:
                handle.close()
                raise

        try:
            return await run_in_new_thread(run, discard=lambda result: result[0].close())
        except OSError as error:
            raise _translate_os_error(error, path) from error

    async def _create_mount_points(self, view: RootfsView) -> None:
        """Create the missing mount points of a stopped container, which may never have run."""
        if isinstance(view, StoppedRootfs):
            for bind in view.binds:
                is_file = await asyncio.to_thread(os.path.isfile, bind.source)
                await self._rootfs.make_mount_point(view.root, bind.destination, is_file=is_file)


class _MemoryStream:
    """An async stream that yields bytes from memory as a single chunk."""

    def __init__(self, content: bytes) -> None:
        self._content = content

    def __aiter__(self) -> _MemoryStream:
        return self

    async def __anext__(self) -> bytes:
        if not self._content:
            raise StopAsyncIteration
        content, self._content = self._content, b""
        return content

    async def aclose(self) -> None:
        """Discard any unread content."""
        self._content = b""


class _WorkerOutput:
    """The stdout of a worker; closing it kills the worker and releases the mounts."""

    def __init__(self, worker: ArchiveWorker, handle: RootfsHandle | None) -> None:
        self._worker = worker
        self._handle = handle

    def __aiter__(self) -> _WorkerOutput:
        return self

    async def __anext__(self) -> bytes:
        if chunk := await self._worker.read():
            return chunk
        error_message = await self._worker.wait()
        await self.aclose()
        if error_message is not None:
            raise _translate_worker_error(error_message, "")
        raise StopAsyncIteration

    async def aclose(self) -> None:
        """Kill the worker, unless it has exited."""
        try:
            await self._worker.aclose()
        finally:
            if self._handle is not None:
                handle, self._handle = self._handle, None
                handle.close()


def _stream_worker_output(handle: RootfsHandle, *args: str) -> ByteStream:
    try:
        return _WorkerOutput(ArchiveWorker(*args, descriptors=handle.inherited), handle)
    except BaseException:
        handle.close()
        raise


def _lstat(path: str) -> FileInfo:
    info = os.lstat(path)
    target = os.path.realpath(path) if stat.S_ISLNK(info.st_mode) else ""
    return FileInfo(info.st_size, info.st_mode, info.st_mtime_ns, target)


def _pack_small(path: str, name: str, ids: IdMaps | None) -> bytes | None:
    """Return the tar of a path, built in memory.

    Return None if it is too large or an error occurs. The caller then runs the worker process.
    """
    output = MemoryTarWriter(_MAX_THREAD_BYTES)
    try:
        Packer(output, ids).add_path(path, os.fsencode(name))
        return output.content()
    except (SizeLimitExceeded, OSError):
        return None


def _write_small_layer(layers: LayerPaths, file: int) -> bool:
    """Write the tar of a small layer.

    Return False if it is too large or an error occurs. The caller then runs the worker process.

    Call it in a separate thread: it chroots into the layer, like the worker.
    """
    directory_fds: list[int] = []
    try:
        unshare_working_directory()
        for path in (layers.upper, *layers.lowers):
            directory_fds.append(os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC))
        chroot_into(directory_fds[0])
        scanner = ChangeScanner(
            frozenset(map(os.fsencode, layers.placeholders)), _MAX_THREAD_ENTRIES
        )
        scanner.scan(directory_fds[0], directory_fds[1:])
        output = MemoryTarWriter(_MAX_THREAD_BYTES)
        pack_changes(Packer(output, layers.ids), directory_fds[0], scanner)
        content = output.content()
    except (SizeLimitExceeded, OSError):
        return False
    finally:
        for descriptor in directory_fds:
            os.close(descriptor)
    with open(file, "wb", closefd=False) as layer_file:
        layer_file.write(content)
    return True


def _extract_small(request: ExtractRequest, content: bytes, ids: IdMaps | None) -> str | None:
    """Unpack a small tar; return an error line in the worker's format, or None."""
    os.umask(0)  # affects only this thread, which has unshared CLONE_FS
    source = StreamSource(iter((content,)))
    try:
        extract(
            source,
            request.path,
            no_overwrite_dir_non_dir=request.no_overwrite_dir_non_dir,
            owner=request.owner,
            ids=ids,
        )
    except (OSError, ValueError) as error:
        return format_error(error)
    return None


async def _read_head(chunks: AsyncIterator[bytes]) -> bytes:
    """Read the upload until it ends or exceeds `_MAX_THREAD_BYTES`."""
    head = bytearray()
    async for chunk in chunks:
        head += chunk
        if len(head) > _MAX_THREAD_BYTES:
            break
    return bytes(head)


async def _prepend(head: bytes, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    yield head
    async for chunk in chunks:
        yield chunk


def _format_body_argument(body: DetachedBody) -> str:
    return f"{body.descriptor}:{'chunked' if body.is_chunked else 'sized'}:{body.remaining_bytes}"


def _format_id_maps(ids: IdMaps | None) -> str:
    return ids.to_text() if ids else ""


def _format_layer_arguments(layers: LayerPaths) -> list[str]:
    return ["\n".join(layers.placeholders), str(layers.upper), *map(str, layers.lowers)]


def _translate_os_error(error: OSError, path: str) -> SkepError:
    if isinstance(error, ContainerGone):
        return Conflict("the container exited during the operation")
    if error.errno in {errno.ENOENT, errno.ELOOP}:
        return PathNotFound(path)
    if error.errno == errno.ENOTDIR:
        return NotADirectoryPath(path)
    if error.errno == errno.ENAMETOOLONG:
        return InvalidArgument(f"{path[:64]}...: file name too long")
    return Internal(f"cannot access the container's filesystem: {error}")


def _translate_worker_error(output: str, path: str) -> SkepError:
    """Convert the last line of a worker's stderr, "KIND MESSAGE", to an exception."""
    kind, _, text = output.splitlines()[-1].partition(" ")
    match kind:
        case "missing":
            return PathNotFound(path) if text.startswith(f"{path}:") else InvalidArgument(text)
        case "readonly":
            return TargetReadOnly()
        case "invalid" | "busy":
            return InvalidArgument(text)
        case "space":
            return Internal(f"{text.rpartition(':')[0]}: no space left on device")
        case _:
            return Internal(f"cannot copy files: {text}")
