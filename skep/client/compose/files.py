"""Read, decode and cache a stack's files, enforcing size limits."""

from __future__ import annotations

import codecs
import os
import sys
from pathlib import Path
from typing import BinaryIO, Final

from skep.client.compose.core.report import ComposeError, Location
from skep.client.compose.core.yaml_nodes import Node, parse_yaml

# Check UTF-32 first: its little-endian BOM starts with the UTF-16 BOM.
_ENCODINGS_BY_MARK: Final = (
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)

STDIN: Final = "-"
MAX_FILE_BYTES: Final = 2 << 20
MAX_TOTAL_BYTES: Final = 64 << 20


def decode_text(data: bytes, file: str) -> str:
    """Return a file's text, without a byte order mark and with Unix line endings.

    Errors: ComposeError for a legacy encoding, which cannot be guessed safely.
    """
    encoding = detect_encoding(data)
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        location = Location(file, data.count(b"\n", 0, error.start) + 1)
        name = encoding.upper().removesuffix("-LE").removesuffix("-BE")
        message = f"the text is not valid {name}: save the file as UTF-8"
        raise ComposeError(location.describe(message)) from None
    return text.lstrip("\ufeff").replace("\r\n", "\n").replace("\r", "\n")


def detect_encoding(data: bytes) -> str:
    """Return the name of the codec that decodes a file, and keeps its byte order mark."""
    for mark, encoding in _ENCODINGS_BY_MARK:
        if data.startswith(mark):
            return encoding
    if data[:1] == b"\0":
        return "utf-16-be"
    return "utf-16-le" if data[1:2] == b"\0" else "utf-8"


class Files:
    """Caches files by absolute path, so that a second pass can reuse data read from a pipe."""

    def __init__(self, cwd: Path, stdin: BinaryIO | None, *, may_read_pipes: bool = True) -> None:
        self.cwd = cwd
        self._may_read_pipes = may_read_pipes
        self._stdin = stdin
        self._contents: dict[str, bytes] = {}
        self._documents: dict[str, list[Node]] = {}
        self._total_bytes = 0
        self.text_paths: set[str] = set()  # the compose files, and those of variables and labels

    def describe(self, path: str) -> str:
        """Return a file's name for messages: relative, if it is below the working directory."""
        return "standard input" if path == STDIN else path.removeprefix(f"{self.cwd}{os.sep}")

    def read_bytes(self, path: str, referrer: Location) -> bytes:
        """Return a file's content. `referrer` is the place that names it. Errors: ComposeError."""
        if path not in self._contents:
            try:
                self._contents[path] = self._read_limited(path)
            except (OSError, ValueError) as error:
                reason = getattr(error, "strerror", None) or error
                message = f"cannot read {self.describe(path)}: {reason}"
                raise ComposeError(referrer.describe(message)) from error
        return self._contents[path]

    def read_text(self, path: str, referrer: Location) -> str:
        """Return a file's text. Errors: ComposeError."""
        self.text_paths.add(path)
        return decode_text(self.read_bytes(path, referrer), self.describe(path))

    def read_yaml(self, path: str, referrer: Location) -> list[Node]:
        """Return a file's YAML documents. Errors: ComposeError."""
        self.text_paths.add(path)
        if path not in self._documents:
            self._documents[path] = parse_yaml(self.read_text(path, referrer), self.describe(path))
        return self._documents[path]

    def _read_limited(self, path: str) -> bytes:
        if not self._may_read_pipes and (path == STDIN or not Path(path).is_file()):
            raise ValueError("it is not a regular file")
        if path == STDIN:
            data = (self._stdin or sys.stdin.buffer).read(MAX_FILE_BYTES + 1)
        else:
            with Path(path).open("rb") as file:
                data = file.read(MAX_FILE_BYTES + 1)
        self._total_bytes += len(data)
        if len(data) > MAX_FILE_BYTES:
            raise ValueError(f"it is larger than {MAX_FILE_BYTES >> 20} MiB")
        if self._total_bytes > MAX_TOTAL_BYTES:
            raise ValueError(
                f"the stack's files are larger than {MAX_TOTAL_BYTES >> 20} MiB in all"
            )
        return data
