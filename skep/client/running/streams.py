"""Copy a container's input and output, byte for byte, and control the local terminal."""

from __future__ import annotations

import os
import select
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from skep.api.errors import SkepError, Unavailable
from skep.api.frames import HEADER, Stream
from skep.client.connection.stream import DaemonStream

Read = Callable[[int], bytes]
"""Returns at most this many bytes; b"" at the end."""

_CHUNK_BYTES = 256 << 10
_STDIN, _STDOUT, _STDERR = 0, 1, 2


def has_terminal() -> bool:
    """Return whether both stdin and stdout are terminals."""
    return sys.platform != "win32" and os.isatty(_STDIN) and os.isatty(_STDOUT)


def has_input() -> bool:
    """Return whether the standard input is open, and is not the null device."""
    try:
        return sys.stdin is not None and not os.path.samestat(os.fstat(_STDIN), os.stat(os.devnull))
    except OSError:
        return False


def get_terminal_size() -> tuple[int, int]:
    """Return the rows and columns of the terminal."""
    size = os.get_terminal_size(_STDOUT)
    return size.lines, size.columns


@contextmanager
def raw_terminal() -> Iterator[None]:
    """Put the terminal in raw mode, so that even Ctrl-C is forwarded; keep typed-ahead input."""
    import termios  # noqa: PLC0415 - not on Windows
    import tty  # noqa: PLC0415 - as above

    settings = termios.tcgetattr(_STDIN)
    tty.setraw(_STDIN, termios.TCSANOW)
    try:
        yield
    finally:
        with suppress(termios.error):  # the terminal has been closed
            termios.tcsetattr(_STDIN, termios.TCSADRAIN, settings)


def copy_input(stream: DaemonStream) -> None:
    """Send the standard input, and half-close the stream at EOF."""
    with suppress(SkepError):  # the command has exited, or `copy_output` reports the error
        with suppress(OSError):
            while data := _read_input():
                stream.sendall(data)
        stream.close_write()


def _read_input() -> bytes:
    while True:
        try:
            return os.read(_STDIN, _CHUNK_BYTES)
        except BlockingIOError:  # the parent process has made the pipe non-blocking
            select.select([_STDIN], [], [])


def copy_output(read: Read, *, is_raw: bool) -> None:
    """Write a container's output until it ends. Errors: Unavailable if it is truncated."""
    if is_raw:
        while data := read(_CHUNK_BYTES):
            _write(_STDOUT, data)
        return
    while first := read(HEADER.size):
        kind, size = HEADER.unpack(first + b"".join(_read_exactly(read, HEADER.size - len(first))))
        if kind == Stream.SYSTEM:
            raise Unavailable(b"".join(_read_exactly(read, size)).decode(errors="replace"))
        for data in _read_exactly(read, size):
            _write(_STDERR if kind == Stream.STDERR else _STDOUT, data)


def _read_exactly(read: Read, size: int) -> Iterator[bytes]:
    while size:
        data = read(min(size, _CHUNK_BYTES))
        if not data:
            raise Unavailable("the output was cut off")
        size -= len(data)
        yield data


def _write(descriptor: int, data: bytes) -> None:
    unwritten = memoryview(data)
    while unwritten:
        try:
            unwritten = unwritten[os.write(descriptor, unwritten) :]
        except BlockingIOError:
            select.select([], [descriptor], [])
