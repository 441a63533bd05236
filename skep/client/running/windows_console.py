"""Raw mode for the console of Windows, which has no termios."""

from __future__ import annotations

import ctypes
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

_STDIN, _STDOUT = -10, -11
_UTF_8 = 65001
# Flags of SetConsoleMode.
_PROCESSED_LINE_AND_ECHO_INPUT = 0x1 | 0x2 | 0x4
_VIRTUAL_TERMINAL_INPUT = 0x200
_VIRTUAL_TERMINAL_OUTPUT = 0x1 | 0x4
_DISABLE_NEWLINE_AUTO_RETURN = 0x8


def is_console(descriptor: int) -> bool:
    """Return whether stdin (0) or stdout (1) is a console. `isatty` is also true for NUL."""
    kernel32 = _load_kernel32()
    return _get_mode(kernel32, _get_handle(kernel32, (_STDIN, _STDOUT)[descriptor])) is not None


@contextmanager
def raw_console() -> Iterator[None]:
    """Exchange UTF-8 and escape sequences with the console, without echo or line editing."""
    kernel32 = _load_kernel32()
    with ExitStack() as stack:
        for number, cleared, added in (
            (_STDIN, _PROCESSED_LINE_AND_ECHO_INPUT, _VIRTUAL_TERMINAL_INPUT),
            (_STDOUT, 0, _VIRTUAL_TERMINAL_OUTPUT | _DISABLE_NEWLINE_AUTO_RETURN),
        ):
            handle = _get_handle(kernel32, number)
            if (mode := _get_mode(kernel32, handle)) is not None:
                stack.callback(kernel32.SetConsoleMode, handle, mode)
                kernel32.SetConsoleMode(handle, mode & ~cleared | added)
        stack.callback(kernel32.SetConsoleCP, kernel32.GetConsoleCP())
        stack.callback(kernel32.SetConsoleOutputCP, kernel32.GetConsoleOutputCP())
        kernel32.SetConsoleCP(_UTF_8)
        kernel32.SetConsoleOutputCP(_UTF_8)
        yield


def _load_kernel32() -> Any:
    kernel32 = ctypes.WinDLL("kernel32")  # type: ignore[attr-defined] # only on Windows
    kernel32.GetStdHandle.restype = ctypes.c_void_p
    return kernel32


def _get_handle(kernel32: Any, number: int) -> ctypes.c_void_p:
    return ctypes.c_void_p(kernel32.GetStdHandle(number))


def _get_mode(kernel32: Any, handle: ctypes.c_void_p) -> int | None:
    mode = ctypes.c_uint32()
    return mode.value if kernel32.GetConsoleMode(handle, ctypes.pointer(mode)) else None
