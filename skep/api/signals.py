"""Parse a signal's name or number, as in --signal and STOPSIGNAL.

These are Linux's signals. A client's `signal` module has other numbers on macOS, and few names on
Windows.
"""

from __future__ import annotations

from skep.api.errors import InvalidArgument

KILL, TERM = 9, 15
_RTMIN, _RTMAX = 34, 64
_NAMES = (
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG", "XCPU",
    "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
)  # fmt: skip
_BY_NAME = {name: number for number, name in enumerate(_NAMES, 1)} | {
    "RTMIN": _RTMIN,
    "RTMAX": _RTMAX,
    **{f"RTMIN+{n}": _RTMIN + n for n in range(1, 16)},
    **{f"RTMAX-{n}": _RTMAX - n for n in range(1, 15)},
}


def parse_signal(text: str) -> int:
    """Return the number of "TERM", "SIGTERM", "15" or "SIGRTMIN+3", in any letter case.

    Errors:  InvalidArgument.
    """
    if text.isascii() and text.isdecimal() and len(text) <= 3:
        number = int(text)
        if 1 <= number <= _RTMAX:
            return number
    named_number = _BY_NAME.get(text.upper().removeprefix("SIG"))
    if named_number is None:
        raise InvalidArgument(f"invalid signal: {text}")
    return named_number
