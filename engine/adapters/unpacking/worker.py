"""The worker that unpacks one layer: `unpack DIRECTORY HAS_LOWER IDS PATH HASH`.

DIRECTORY    the empty target directory; the worker chroots into it before it parses the tar
HAS_LOWER    1 if the layer has lower layers, 0 for a base layer
IDS          the serialized uid and gid maps of `userns-remap`, or ""
PATH         the directory that contains the zstandard package, or "" if it is not installed
HASH         1 to compute the diff id, 0 if it is known because the blob is uncompressed

Stdin is the blob, a regular file. Stdout receives JSON lines: {"read": bytes} as progress, and
finally {"diff_id": hex or "", "size": bytes}. Error kinds are invalid, space, unsupported and io.

The worker also writes DIRECTORY/../unlisted: the NUL-terminated paths of the parent directories
that the tar uses but does not list. That file is empty for a base layer.
"""

from __future__ import annotations

import errno
import json
import os
import resource
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from engine.adapters.unpacking.applier import LayerApplier
    from engine.adapters.unpacking.source import MappedFileSource, StreamSource

_PROGRESS_BYTES = 8 << 20
_MAX_MEMORY_BYTES = 1 << 30
_INVALID_LAYER_ERRNOS = frozenset((
    errno.ENAMETOOLONG, errno.ENOTDIR, errno.ELOOP, errno.EISDIR, errno.EINVAL, errno.EFBIG,
    errno.ENOENT, errno.EEXIST, errno.EMLINK, errno.ENOTEMPTY, errno.EILSEQ, errno.EOVERFLOW,
))  # fmt: skip
_NO_SPACE_ERRNOS = frozenset((errno.ENOSPC, errno.EDQUOT))


def _send_message(**fields: object) -> None:
    """Write one line to the daemon; exit if the daemon has exited."""
    try:
        os.write(1, json.dumps(fields).encode() + b"\n")
    except BrokenPipeError:
        os._exit(1)


def main(arguments: list[str]) -> str | None:
    """Unpack and report the result; return the error, if any."""
    directory, has_lower_layers, ids, zstd_path, with_hash = arguments
    from engine.adapters.unpacking import applier  # noqa: PLC0415 must be loaded before chroot
    from engine.adapters.unpacking import source as sources  # noqa: PLC0415 needs sys.path
    from engine.adapters.unpacking.tar import TarError  # noqa: PLC0415 needs sys.path
    from engine.adapters.worker_root import confine_worker  # noqa: PLC0415 needs sys.path
    from engine.core.id_maps import IdMaps  # noqa: PLC0415 needs sys.path

    resource.setrlimit(resource.RLIMIT_DATA, (_MAX_MEMORY_BYTES, _MAX_MEMORY_BYTES))
    head = os.pread(0, sources.MAGIC_BYTES, 0)
    compression = sources.detect_compression(head)
    digest = None
    if with_hash == "1":
        import hashlib  # noqa: PLC0415 takes 5 ms; uncompressed layers skip it

        digest = hashlib.sha256()
    sources.load_decompressor(compression, zstd_path)
    unlisted_fd = os.open(
        f"{directory}/../unlisted", os.O_CREAT | os.O_WRONLY | os.O_CLOEXEC, 0o600
    )
    confine_worker(directory)
    try:
        source: sources.MappedFileSource | sources.StreamSource
        if digest is None and head:
            source = sources.MappedFileSource(0)
        else:
            source = sources.StreamSource(sources.decompress_stream(_ProgressReader().read), digest)
        layer_applier = applier.LayerApplier(
            source, has_lower_layers=has_lower_layers == "1", ids=IdMaps.from_text(ids)
        )
        _unpack(source, layer_applier, report_progress=digest is None)
        if has_lower_layers == "1":
            with open(unlisted_fd, "wb") as file:
                file.writelines(name + b"\0" for name in layer_applier.iter_implicit_parents())
    except TarError as error:
        return _format_error("invalid", str(error))
    except MemoryError:
        return _format_error("invalid", "the layer needs too much memory to unpack")
    except OSError as error:
        return _format_error(_classify_error(error), _describe_error(error))
    _send_message(diff_id=digest.hexdigest() if digest else "", size=layer_applier.size)
    return None


def _format_error(kind: str, message: str) -> str:
    return f"{kind} {message}".encode(errors="replace").decode()


class _ProgressReader:
    """Reads stdin, and periodically reports the number of bytes read to the daemon."""

    def __init__(self) -> None:
        self._position = 0

    def read(self, count: int) -> bytes:
        """Return up to `count` bytes, or b"" at EOF."""
        chunk = os.read(0, count)
        self._position += len(chunk)
        if self._position % _PROGRESS_BYTES < len(chunk):
            _send_message(read=self._position)
        return chunk


def _unpack(
    source: MappedFileSource | StreamSource, layer_applier: LayerApplier, *, report_progress: bool
) -> None:
    """Apply all entries. Set `report_progress` if the source does not report progress itself."""
    from engine.adapters.unpacking import tar  # noqa: PLC0415 loaded by main before chroot

    next_report = _PROGRESS_BYTES
    for entry in tar.entries(source):
        layer_applier.apply(entry)
        if report_progress and source.tell() >= next_report:
            next_report = source.tell() + _PROGRESS_BYTES
            _send_message(read=source.tell())
    layer_applier.finish()
    source.drain()


def _classify_error(error: OSError) -> str:
    if error.errno in _NO_SPACE_ERRNOS:
        return "space"
    if error.errno in {errno.EPERM, errno.ENOSYS, errno.ENOTSUP}:
        return "unsupported"
    return "invalid" if error.errno in _INVALID_LAYER_ERRNOS else "io"


def _describe_error(error: OSError) -> str:
    name = error.filename
    if isinstance(name, bytes):
        name = name[:200].decode(errors="replace")
    message = error.strerror or str(error)
    return f"{name}: {message}" if name else message


if __name__ == "__main__":
    # Compatibility entry point for a running 0.2.0 daemon; see docs/reference/formats.md.
    sys.path.insert(0, __file__.removesuffix("/engine/adapters/unpacking/worker.py"))
    if failure := main(sys.argv[1:]):
        _send_message(kind=failure.partition(" ")[0], error=failure.partition(" ")[2])
