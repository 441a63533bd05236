"""Copy a container's input and output, byte for byte, and control the local terminal."""

from __future__ import annotations

import os
import select
import signal
import stat
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from skep.api.errors import SkepError, Unavailable
from skep.api.frames import HEADER, Stream
from skep.client.connection.stream import DaemonStream

Read = Callable[[int], bytes]
"""Returns at most this many bytes; b"" at the end."""

_CHUNK_BYTES = 256 << 10
_RESIZE_POLL_S = 0.25

STDIN, STDOUT, STDERR = 0, 1, 2
DETACH_KEYS = "ctrl-^,ctrl-],ctrl-^,ctrl-],ctrl-@"
"""An unlikely key sequence: nothing could attach again, and the default would delay Ctrl-P."""


def is_tty(descriptor: int) -> bool:
    """Return whether the standard input or output is a terminal."""
    if sys.platform == "win32":
        from skep.client.running.windows_console import is_console  # noqa: PLC0415 - loads ctypes

        return is_console(descriptor)
    return os.isatty(descriptor)


def has_terminal() -> bool:
    """Return whether both stdin and stdout are terminals."""
    return is_tty(STDIN) and is_tty(STDOUT)


def has_input() -> bool:
    """Return whether the standard input is open, and is not the null device."""
    try:
        source = os.fstat(STDIN)
        # On Windows, pipes and consoles have the same device and inode numbers as NUL.
        is_null = stat.S_ISCHR(source.st_mode) and os.path.samestat(source, os.stat(os.devnull))
    except OSError:
        return False
    return sys.stdin is not None and (not is_null or is_tty(STDIN))


def get_terminal_size() -> tuple[int, int]:
    """Return the rows and columns of the terminal."""
    size = os.get_terminal_size(STDOUT)
    return size.lines, size.columns


@contextmanager
def raw_terminal() -> Iterator[None]:
    """Put the terminal in raw mode, so that even Ctrl-C is forwarded; keep typed-ahead input."""
    if sys.platform == "win32":
        from skep.client.running.windows_console import raw_console  # noqa: PLC0415 - loads ctypes

        with raw_console():
            yield
        return
    import termios  # noqa: PLC0415 - not on Windows
    import tty  # noqa: PLC0415 - as above

    settings = termios.tcgetattr(STDIN)
    tty.setraw(STDIN, termios.TCSANOW)
    try:
        yield
    finally:
        with suppress(termios.error):  # the terminal has been closed
            termios.tcsetattr(STDIN, termios.TCSADRAIN, settings)


@contextmanager
def follow_terminal_size(size: Sequence[int], resize: Callable[[int, int], None]) -> Iterator[None]:
    """Call `resize` from a thread, with rows and columns, whenever the terminal's size changes."""
    changed, is_done = threading.Event(), False

    def follow() -> None:
        last = tuple(size)
        with suppress(OSError):  # the terminal has been closed
            while not is_done:
                changed.clear()
                if (current := get_terminal_size()) != last:
                    resize(*(last := current))
                changed.wait(_RESIZE_POLL_S)  # Windows has no SIGWINCH

    with handle_signal("SIGWINCH", lambda _: spawn(changed.set)):
        spawn(follow)
        try:
            yield
        finally:
            is_done = True


@contextmanager
def exit_on_signals() -> Iterator[None]:
    """Turn SIGTERM and SIGHUP into SystemExit, so that the terminal and the task are cleaned up."""

    def exit_with(number: int) -> None:
        raise SystemExit(128 + number)

    with handle_signal("SIGTERM", exit_with), handle_signal("SIGHUP", exit_with):
        yield


@contextmanager
def handle_signal(name: str, handle: Callable[[int], None]) -> Iterator[None]:
    """Handle a signal in a block, unless the system lacks it or the caller ignores it (nohup)."""
    number = getattr(signal, name, None)
    if number is None or signal.getsignal(number) == signal.SIG_IGN:
        yield
        return
    previous = signal.signal(number, lambda received, _: handle(received))
    try:
        yield
    finally:
        signal.signal(number, previous)


def spawn(function: Callable[[], None]) -> None:
    """Run a function in a thread that does not keep the command from exiting."""
    threading.Thread(target=function, daemon=True).start()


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
            return os.read(STDIN, _CHUNK_BYTES)
        except BlockingIOError:  # the parent process has made the pipe non-blocking
            select.select([STDIN], [], [])


def copy_output(read: Read, *, is_raw: bool) -> None:
    """Write a container's output until it ends. Errors: Unavailable if it is truncated."""
    if is_raw:
        while data := read(_CHUNK_BYTES):
            _write(STDOUT, data)
        return
    while first := read(HEADER.size):
        kind, size = HEADER.unpack(first + b"".join(_read_exactly(read, HEADER.size - len(first))))
        if kind == Stream.SYSTEM:
            raise Unavailable(b"".join(_read_exactly(read, size)).decode(errors="replace"))
        for data in _read_exactly(read, size):
            _write(STDERR if kind == Stream.STDERR else STDOUT, data)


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
