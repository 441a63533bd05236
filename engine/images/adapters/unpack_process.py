"""Unpack image layers in worker processes, and relay their progress and errors."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import msgspec

from engine.adapters.unpacking.source import detect_compression
from engine.adapters.worker_launcher import (
    ProcessRunner,
    find_package_path,
    parse_worker_error,
    run_with_processes,
    worker_command,
)
from engine.core.id_maps import IdMaps
from skep.api.errors import Internal, InvalidArgument, NoSpaceLeft, SkepError, Unsupported

_TIMEOUT_S = 3600.0
_SHA256_HEX_LENGTH = 64


class _WorkerMessage(msgspec.Struct, frozen=True):
    """A progress report (`read` bytes), or the final result if `read` is None."""

    read: int | None = None
    diff_id: str = ""
    size: int = 0


class UnpackResult(msgspec.Struct, frozen=True):
    """An unpacked layer's diff id, and the size of its files."""

    diff_id: str
    size: int


class UnpackPool:
    """Runs at most as many unpacking processes as there are CPUs (and at least two).

    If `ids` is given (`userns-remap`), file owners in a layer are mapped to host uids and gids.
    """

    def __init__(self, ids: IdMaps | None = None) -> None:
        self._id_maps = ids.to_text() if ids else ""
        max_processes = max(2, os.cpu_count() or 1)
        self._executor = ThreadPoolExecutor(max_processes, thread_name_prefix="unpack")
        self._zstd_path = find_package_path("zstandard")

    async def unpack(
        self,
        blob: Path,
        target: Path,
        *,
        has_parent: bool,
        progress: Callable[[int], None] | None = None,
    ) -> UnpackResult:
        """Unpack a blob into an empty directory, which the caller must discard after an error.

        The file name of a stored blob is its digest. If the blob is uncompressed, the digest is
        also its diff id, so the worker skips hashing.
        Errors:  InvalidArgument, Unsupported, Internal.
        """
        loop = asyncio.get_running_loop()
        report = (lambda count: loop.call_soon_threadsafe(progress, count)) if progress else None
        arguments = [str(target), "1" if has_parent else "0", self._id_maps, self._zstd_path]
        async with asyncio.timeout(_TIMEOUT_S):
            return await run_with_processes(
                self._executor, partial(_unpack, blob, arguments, report)
            )


def _unpack(
    blob: Path, arguments: list[str], report: Callable[[int], object] | None, runner: ProcessRunner
) -> UnpackResult:
    """Run the worker on a blob and relay its progress. Blocks: call it in a thread."""
    result = None
    with blob.open("rb", 0) as file:
        is_sha256 = len(blob.name) == _SHA256_HEX_LENGTH
        is_diff_id_known = is_sha256 and detect_compression(os.pread(file.fileno(), 6, 0)) == ""
        command = worker_command("unpack", *arguments, "0" if is_diff_id_known else "1")
        with runner.spawn(command, stdin=file) as process:
            assert process.stdout is not None
            assert process.stderr is not None
            for line in process.stdout:
                message = msgspec.json.decode(line, type=_WorkerMessage)
                if message.read is None:
                    result = message
                elif report is not None:
                    report(message.read)
            if result is None:
                raise _parse_error(parse_worker_error(process.stderr.read()))
    return UnpackResult(f"sha256:{blob.name if is_diff_id_known else result.diff_id}", result.size)


def _parse_error(error: str) -> SkepError:
    kind, _, message = error.partition(" ")
    if kind == "invalid":
        return InvalidArgument(f"failed to register layer: {message}")
    if kind == "unsupported":
        return Unsupported(f"failed to register layer: {message}: not possible on this system")
    if kind == "space":
        return NoSpaceLeft(f"failed to register layer: {message}")
    return Internal(f"failed to register layer: {message}")
