"""Parse a signal's name or number, as in --signal and STOPSIGNAL."""

from __future__ import annotations

import signal

from skep.api.errors import InvalidArgument

KILL = int(signal.SIGKILL)
TERM = int(signal.SIGTERM)
_RTMIN, _RTMAX = 34, 64
_BY_NAME = {member.name.removeprefix("SIG"): int(member) for member in signal.Signals} | {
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
