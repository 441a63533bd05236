"""Ask for a secret's value on a terminal, without showing it.

`getpass` returns only the start of a pasted key, and nobody would see that the rest is missing.
"""

from __future__ import annotations

import os
import sys
from typing import Final

from skep.api.errors import InvalidArgument

_PROMPT: Final = "Value (one line): "
_LINE_LIMIT_BYTES: Final = 4095  # Linux drops the rest of a longer line
_PASTE_PAUSE_DECISECONDS: Final = 3


def prompt_for_value() -> bytes:
    """Return one line, without its end. Errors: InvalidArgument if more was pasted."""
    line, rest = _read_hidden()
    if rest.strip():
        raise InvalidArgument("the value has several lines: give it as FILE, or through a pipe")
    if len(line) >= _LINE_LIMIT_BYTES:
        raise InvalidArgument("the value is too long to type: give it as FILE, or through a pipe")
    return line


def _read_hidden() -> tuple[bytes, bytes]:
    """Return a line, and the input that follows it at once, which the shell must not get."""
    if sys.platform == "win32":
        import getpass  # noqa: PLC0415 - rarely needed
        import msvcrt  # noqa: PLC0415 - only on Windows

        line, rest = getpass.getpass(_PROMPT).encode(), b""
        while msvcrt.kbhit():
            rest += msvcrt.getch()
        return line, rest
    import termios  # noqa: PLC0415 - not on Windows
    import tty  # noqa: PLC0415 - as above

    fd = sys.stdin.fileno()
    original, mode = termios.tcgetattr(fd), termios.tcgetattr(fd)
    try:
        mode[tty.LFLAG] &= ~termios.ECHO
        termios.tcsetattr(fd, termios.TCSAFLUSH, mode)
        print(_PROMPT, end="", file=sys.stderr, flush=True)  # noqa: T201 - no line of output
        line = os.read(fd, _LINE_LIMIT_BYTES + 1).removesuffix(b"\n")
        # From here on, a read returns an unfinished line too, and nothing after a pause.
        mode[tty.LFLAG] &= ~termios.ICANON
        mode[tty.CC][termios.VMIN], mode[tty.CC][termios.VTIME] = 0, _PASTE_PAUSE_DECISECONDS
        termios.tcsetattr(fd, termios.TCSANOW, mode)
        return line, b"".join(iter(lambda: os.read(fd, _LINE_LIMIT_BYTES), b""))
    finally:
        termios.tcsetattr(fd, termios.TCSAFLUSH, original)
        sys.stderr.write("\n")
