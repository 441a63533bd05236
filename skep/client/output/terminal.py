"""Write text for users: control characters are escaped, and colours appear only on a terminal."""

from __future__ import annotations

import os
import re
import sys
import unicodedata
from collections.abc import Iterable
from typing import Literal, TextIO

from skep.client.output.hints import format_hints

Color = Literal["red", "green", "yellow", "bold", "dim"]

# Colours are represented by lone surrogates, which `print_lines` replaces with ANSI codes. Decoded
# input never contains these characters, so coloured text can be formatted and escaped like any
# other text, and user input cannot inject colours.
_COLOR_MARKERS = {
    "red": "\ud801",
    "green": "\ud802",
    "yellow": "\ud803",
    "bold": "\ud804",
    "dim": "\ud805",
}
_RESET = "\ud800"
_CODES = {0xD800 + index: f"\x1b[{code}m" for index, code in enumerate((0, 31, 32, 33, 1, 2))}
_NO_CODES = dict.fromkeys(_CODES)
# Control characters other than tab, Unicode line separators, and bidirectional controls.
UNSAFE_CHARACTERS = re.compile("[\0-\x08\n-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")


def is_terminal(stream: TextIO | None = None) -> bool:
    """Return whether a stream, by default the standard output, understands escape sequences."""
    if sys.platform == "win32" and not {"WT_SESSION", "TERM_PROGRAM"} & set(os.environ):
        return False  # the legacy console
    return (stream or sys.stdout).isatty() and os.environ.get("TERM") != "dumb"


def colored(text: str, color: Color) -> str:
    """Wrap text in colour markers, which `print_lines` turns into ANSI codes on a terminal."""
    return f"{_COLOR_MARKERS[color]}{text}{_RESET}" if _has_colors(sys.stdout) else text


def strip_colors(text: str) -> str:
    """Remove the markers of `colored`."""
    return text.translate(_NO_CODES)


def escape(text: str) -> str:
    """Replace control characters, including line breaks, with escapes as in Python."""
    return UNSAFE_CHARACTERS.sub(lambda match: ascii(match[0])[1:-1], text)


def measure_width(text: str) -> int:
    """Return the number of columns that escaped text takes on a terminal."""
    return len(text) if text.isascii() else sum(map(_measure_character, text))


def truncate(text: str, width: int) -> str:
    """Truncate escaped text to `width` columns."""
    for index, character in enumerate(text):
        width -= _measure_character(character)
        if width < 0:
            return text[:index] + _RESET
    return text


def print_lines(lines: Iterable[str], stream: TextIO | None = None, *, prefix: str = "") -> None:
    """Write and flush lines, by default to the standard output. `prefix` is not escaped."""
    stream = stream or sys.stdout
    codes = _CODES if _has_colors(stream) else _NO_CODES
    stream.write(prefix + "".join(f"{escape(line).translate(codes)}\n" for line in lines))
    stream.flush()


def print_warning(text: str) -> None:
    """Write a warning to the standard error."""
    print_error(f"{colored('Warning:', 'yellow')} {text}")


def print_warnings(texts: Iterable[str]) -> None:
    """Write warnings to the standard error."""
    for text in texts:
        print_warning(text)


def print_error(text: str) -> None:
    """Write a message of one or more lines to the standard error."""
    print_lines(format_hints(text).split("\n"), sys.stderr)


def can_ask() -> bool:
    """Return whether a user can answer a question."""
    return sys.stdin is not None and sys.stdin.isatty()


def ask(question: str) -> bool:
    """Ask a question on the standard error. The default answer is no."""
    sys.stderr.write(f"{escape(question)} [y/N] ")
    sys.stderr.flush()
    return sys.stdin is not None and sys.stdin.readline().strip().lower() in ("y", "yes")


def _has_colors(stream: TextIO) -> bool:
    return is_terminal(stream) and not os.environ.get("NO_COLOR")


def _measure_character(character: str) -> int:
    if ord(character) in _CODES or unicodedata.combining(character):
        return 0
    return 2 if unicodedata.east_asian_width(character) in "WF" else 1
