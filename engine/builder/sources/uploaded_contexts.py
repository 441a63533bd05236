"""Contexts that came as a tar, each in a directory of its own while its build lasts."""

from __future__ import annotations

import asyncio
import os
import stat
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from api.errors import InvalidArgument, NotFound, Unsupported
from api.ids import new_id
from engine.adapters.openat2 import open_in_root
from engine.adapters.trash import Trash
from engine.adapters.unpacking.source import compression
from engine.adapters.unpacking.tar import BLOCK
from engine.builder.client import (
    SMALL_FILE_BYTES,
    BuildClient,
    LocalFilesRequest,
    RegistryCredentials,
)
from engine.builder.dockerfile.path_patterns import PathPatterns
from engine.builder.fileops.xattrs import drop_attributes
from engine.builder.plan.options import CONTEXT
from engine.core.images.auth import registry_domain
from engine.ports.archiver import Archiver, ExtractRequest, StoppedRootfs
from engine.ports.registry import Registry
from process.tasks import finish_in_thread

_FOLDERS = frozenset({CONTEXT, "dockerfile"})
_TRASH = ".trash"
_TAR = "the build context must be a tar, plain or compressed with gzip, bzip2, xz or zstd"


class UploadedContexts:
    """Implements `BuildUploads`. `root` is ours alone, on the file system of the layers."""

    def __init__(self, root: Path, trees: Archiver) -> None:
        """Begin with no contexts: those of an earlier daemon are deleted."""
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._root = root
        self._trees = trees
        self._trash = Trash(root / _TRASH)
        self._trash.sweep()
        for path in root.iterdir():
            if path.name != _TRASH:
                self._trash.take(path)

    def close(self) -> None:
        """Stop deleting; the next daemon goes on with it."""
        self._trash.close()

    @asynccontextmanager
    async def receive(
        self,
        chunks: AsyncIterator[bytes] | None,
        logins: Mapping[str, RegistryCredentials],
        *,
        is_classic: bool = False,
    ) -> AsyncIterator[BuildClient]:
        """Implement `BuildUploads.receive`."""
        place = self._root / new_id()
        files, ignored = place / "files", place / "ignored"
        try:
            for directory in (place, files, ignored):
                directory.mkdir(mode=0o755)
            if chunks is not None:
                await self._unpack(files, chunks, is_classic)
            yield UploadedClient(files, ignored, logins)
        finally:
            self._trash.take(place)

    async def _unpack(self, files: Path, chunks: AsyncIterator[bytes], is_classic: bool) -> None:
        head = await _read_head(chunks, BLOCK)
        if head and not (is_classic or compression(head[:6]) or b"\0" in head[:BLOCK]):
            # One byte above the limit is enough for `read` to refuse the file.
            text = head + await _read_head(chunks, SMALL_FILE_BYTES + 1 - len(head))
            await finish_in_thread((files / "Dockerfile").write_bytes, text)
            return
        order = ExtractRequest("/", owner=(0, 0) if is_classic else None)
        try:
            await self._trees.extract(StoppedRootfs(files), order, _joined(head, chunks))
        except InvalidArgument as error:
            raise InvalidArgument(f"{_TAR}: {error.message}") from error
        await finish_in_thread(drop_attributes, str(files))


class UploadedClient:
    """Implements `BuildClient` with the files in a directory, and has no secrets and no agents.

    Files that a build ignores are moved into the directory `ignored`, where only `read` finds them.
    """

    def __init__(
        self, files: Path, ignored: Path, logins: Mapping[str, RegistryCredentials]
    ) -> None:
        self._files = files
        self._ignored = ignored
        self._logins = logins
        self._hidden: tuple[str, ...] | None = None
        self._hiding = asyncio.Lock()

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Implement `BuildClient.read`."""
        _check(name)
        found = await asyncio.to_thread(lambda: {path: self._read(path) for path in paths})
        return {path: content for path, content in found.items() if content is not None}

    @asynccontextmanager
    async def open_directory(
        self, wanted: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AsyncIterator[Path]:
        """Implement `BuildClient.open_directory`: all of it is here, whatever is wanted."""
        _check(wanted.name)
        exclude = tuple(wanted.exclude)
        async with self._hiding:
            if self._hidden is None:
                await finish_in_thread(self._hide, PathPatterns(exclude))
                self._hidden = exclude
        assert exclude == self._hidden, "a build has one ignore file"
        yield self._files

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Implement `BuildClient.credentials`."""
        return self._logins.get(registry_domain(host))

    async def secret(self, secret_id: str) -> bytes | None:
        """Implement `BuildClient.secret`: none came along."""
        return None

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Implement `BuildClient.has_ssh_agent`: none came along."""
        return False

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Implement `BuildClient.forward_ssh_agent`."""
        raise NotFound(f"no ssh agent {agent_id}")

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Implement `BuildClient.send_tar`."""
        raise Unsupported("this way to build gives images only, no files")

    async def send_directory(self, exporter: int, root: Path, folder: str = "") -> None:
        """Implement `BuildClient.send_directory`."""
        raise Unsupported("this way to build gives images only, no files")

    def content_store(self, name: str) -> Registry:
        """Implement `BuildClient.content_store`."""
        raise Unsupported("this way to build reaches no folders of the client")

    def _read(self, path: str) -> bytes | None:
        for root in (self._files, self._ignored):
            try:
                return _content(root, path)
            except (FileNotFoundError, NotADirectoryError, ValueError):
                continue
            except OSError as error:
                raise InvalidArgument(
                    f"cannot read {path[:200]} in the build context: {error.strerror}"
                ) from error
        return None

    def _hide(self, ignored: PathPatterns) -> None:
        """Move what is ignored out of sight; a folder stays for what is brought back inside."""
        pending = [""] if ignored else []
        emptied: list[Path] = []
        while pending:
            folder = pending.pop()
            for item in os.scandir(self._files / folder):
                path = f"{folder}/{item.name}".lstrip("/")
                is_folder = item.is_dir(follow_symlinks=False)
                if ignored.matches(path) and not (is_folder and ignored.has_exceptions):
                    target = self._ignored / path
                    target.parent.mkdir(parents=True, exist_ok=True)
                    os.rename(item.path, target)
                elif is_folder:
                    pending.append(path)
                    if ignored.matches(path):
                        emptied.append(Path(item.path))
        for folder_path in reversed(emptied):
            with suppress(OSError):  # it is not empty
                folder_path.rmdir()


async def _read_head(chunks: AsyncIterator[bytes], size: int) -> bytes:
    """Return the next chunks, until they have `size` bytes or the stream ends."""
    head = bytearray()
    while len(head) < size and (chunk := await anext(chunks, None)) is not None:
        head += chunk
    return bytes(head)


async def _joined(head: bytes, rest: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    if head:
        yield head
    async for chunk in rest:
        yield chunk


def _check(name: str) -> None:
    if name not in _FOLDERS:
        raise NotFound(f"no access allowed to dir {name!r}")


def _content(root: Path, path: str) -> bytes:
    """Return a file's content, links resolved inside the root. Errors: OSError, InvalidArgument."""
    directory = os.open(root, os.O_PATH | os.O_DIRECTORY)
    try:
        opened = open_in_root(directory, path, os.O_RDONLY | os.O_NONBLOCK)
    finally:
        os.close(directory)
    try:
        facts = os.fstat(opened)
        if not stat.S_ISREG(facts.st_mode) or facts.st_size > SMALL_FILE_BYTES:
            raise InvalidArgument(
                f"{path[:200]} in the build context must be a regular file "
                f"of at most {SMALL_FILE_BYTES >> 20} MiB"
            )
        with open(opened, "rb", closefd=False) as file:
            return file.read()
    finally:
        os.close(opened)
