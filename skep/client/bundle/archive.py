"""The bundle's archive: sanitized documents in a tar file, and an index of them and of the gaps."""

from __future__ import annotations

import io
import re
import tarfile
import time
from collections.abc import Iterable, Sequence
from typing import BinaryIO, Final

import msgspec

from skep.client.bundle.core.sanitize import Sanitizer
from skep.process.version import installed_version

MAX_CONTENT_BYTES: Final = 256 << 20

_ROOT: Final = "skep-bundle"
_FORMAT: Final = 1
_MAX_NAME_LENGTH: Final = 64


class BundleArchive:
    """Writes a gzipped tar file. `missing` has each part that it lacks, with the reason."""

    def __init__(
        self, file: BinaryIO, sanitizer: Sanitizer, max_bytes: int = MAX_CONTENT_BYTES
    ) -> None:
        self.sizes: dict[str, int] = {}
        self.missing: list[tuple[str, str]] = []
        self._tar = tarfile.open(fileobj=file, mode="w|gz")  # noqa: SIM115 - `finish` closes it
        self._sanitizer = sanitizer
        self._free_bytes = max_bytes
        self._time_s = int(time.time())

    def add_document(self, path: str, value: object) -> None:
        """Add API objects as indented JSON."""
        self._add(path, msgspec.json.format(self._sanitizer.encode(value), indent=1) + b"\n")

    def add_records(self, path: str, values: Sequence[object]) -> None:
        """Add API objects as JSON lines; nothing if there are none."""
        if values:
            self._add(path, b"".join(self._sanitizer.encode(value) + b"\n" for value in values))

    def add_listing(self, path: str, lines: Iterable[str]) -> None:
        """Add lines that the kernel has written, as they are."""
        self._add(path, "".join(f"{line}\n" for line in lines).encode())

    def finish(self) -> None:
        """Add the index, and complete the archive."""
        index = {
            "Format": _FORMAT,
            "CreatedAt": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(self._time_s)),
            "ClientVersion": installed_version(),
            "Missing": [
                {"Part": part, "Reason": self._sanitizer.filter_message(reason)}
                for part, reason in self.missing
            ],
            "Files": self.sizes,
        }
        self._write("index.json", msgspec.json.format(msgspec.json.encode(index), indent=1))
        self._tar.close()

    def _add(self, path: str, content: bytes) -> None:
        if len(content) > self._free_bytes:
            self.missing.append((path, "the bundle has reached its size limit"))
            return
        self._free_bytes -= len(content)
        self.sizes[path] = len(content)
        self._write(path, content)

    def _write(self, path: str, content: bytes) -> None:
        entry = tarfile.TarInfo(f"{_ROOT}/{path}")
        entry.size, entry.mtime, entry.mode = len(content), self._time_s, 0o600
        self._tar.addfile(entry, io.BytesIO(content))


def to_file_name(text: str) -> str:
    """Return a name from a node as one harmless segment of a path."""
    return re.sub(r"^\.|[^A-Za-z0-9_.-]", "_", text[:_MAX_NAME_LENGTH]) or "_"
