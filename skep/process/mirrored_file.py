"""A small text file with a copy, for state that nothing else could bring back. Methods block."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar

import msgspec
import structlog

from skep.process.atomic_files import replace_file

log = structlog.get_logger(__name__)

T = TypeVar("T")

COPY_SUFFIX: Final = ".copy"
DAMAGED_SUFFIX: Final = ".damaged"
DECODE_ERRORS: Final = (msgspec.MsgspecError, UnicodeError)


class MirroredFile:
    """The original wins while it is readable, so an operator or an older release may edit it."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._copy = path.with_name(path.name + COPY_SUFFIX)

    def read(self, decode: Callable[[bytes], T]) -> T:
        """Decode the original, or else the copy. Errors: the original's, if both fail."""
        return self._read(decode)[0]

    def repair(self, decode: Callable[[bytes], T]) -> T:
        """Like `read`, and make both files equal if the disk allows it."""
        value, content, is_copy = self._read(decode)
        with suppress(OSError):
            if is_copy:
                log.warning("file.restored_from_copy", path=str(self.path))
                with suppress(FileNotFoundError):  # it may be an operator's edit with a typo
                    self.path.replace(self.path.with_name(self.path.name + DAMAGED_SUFFIX))
            self.write(content)
        return value

    def write(self, content: bytes, *, temporary: Path | None = None) -> None:
        """Store the content durably, where it differs. Errors: OSError, for the original."""
        if not _has_content(self.path, content):
            replace_file(self.path, content, temporary=temporary)
        try:
            if not _has_content(self._copy, content):
                replace_file(self._copy, content)
        except OSError as error:
            log.warning("file.not_copied", path=str(self._copy), error=error.strerror)

    def delete(self) -> None:
        """Delete the copy first, so that it cannot bring the original back. Errors: OSError."""
        self._copy.unlink(missing_ok=True)
        self.path.unlink(missing_ok=True)

    def _read(self, decode: Callable[[bytes], T]) -> tuple[T, bytes, bool]:
        try:
            content = _read_text(self.path)
            return decode(content), content, False
        except (FileNotFoundError, *DECODE_ERRORS):
            with suppress(OSError, *DECODE_ERRORS):
                content = _read_text(self._copy)
                return decode(content), content, True
            raise


def _read_text(path: Path) -> bytes:
    content = path.read_bytes()
    content.decode()  # a decoder skips an unknown key, even if it is no text
    return content


def _has_content(path: Path, content: bytes) -> bool:
    try:
        return path.read_bytes() == content
    except OSError:
        return False
