"""Remember the hashes of a context's files between deploys, in the user's cache directory."""

from __future__ import annotations

import hashlib
import os
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from skep.process.times import SECOND_NS

_Records = dict[bytes, tuple[tuple[int, ...], bytes]]

_MIN_COST_BYTES: Final = 16 << 20  # a smaller context is hashed within milliseconds
_OPEN_COST_BYTES: Final = 16 << 10  # opening a file takes about as long as hashing this much
# A file that changes twice within one tick of its file system's clock keeps its times.
_MIN_AGE_NS: Final = 3 * SECOND_NS


class HashCache:
    """A hash is valid while the file's size, inode, mtime and ctime stay. Failures are ignored."""

    def __init__(self, root: str) -> None:
        name = hashlib.sha256(os.fsencode(root)).hexdigest()[:32]
        cache_dir = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
        self._file = Path(cache_dir, "skep", "contexts", name)
        self._old: _Records = {}
        self._new: _Records = {}
        self._cost_bytes = 0
        self._newest_ns = time.time_ns() - _MIN_AGE_NS
        with suppress(OSError, msgspec.MsgspecError):
            self._old = msgspec.msgpack.decode(self._file.read_bytes(), type=_Records)

    def get(self, path: str, status: os.stat_result) -> bytes | None:
        """Return the hash of a file, if it has not changed."""
        identity, digest = self._old.get(os.fsencode(path), ((), b""))
        return digest if identity == _identify(status) else None

    def put(self, path: str, status: os.stat_result, digest: bytes) -> None:
        """Record the hash of a file. `status` must have been read before its content."""
        self._cost_bytes += status.st_size + _OPEN_COST_BYTES
        if max(status.st_mtime_ns, status.st_ctime_ns) < self._newest_ns:
            self._new[os.fsencode(path)] = _identify(status), digest

    def save(self) -> None:
        """Write the recorded hashes, if the context is large enough to gain from them."""
        if self._cost_bytes < _MIN_COST_BYTES or self._new == self._old:
            return
        temporary = self._file.with_suffix(f".{os.getpid()}")
        with suppress(OSError, OverflowError):
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            temporary.write_bytes(msgspec.msgpack.encode(self._new))
            temporary.replace(self._file)
        with suppress(OSError):
            temporary.unlink()


def _identify(status: os.stat_result) -> tuple[int, ...]:
    return status.st_size, status.st_ino, status.st_mtime_ns, status.st_ctime_ns
