"""Parse booleans and sizes as Go's `strconv` and Docker's `go-units` do."""

from __future__ import annotations

import re

_BOOLEANS = dict.fromkeys(["1", "t", "T", "TRUE", "true", "True"], True)
_BOOLEANS |= dict.fromkeys(["0", "f", "F", "FALSE", "false", "False"], False)
_SIZE = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,18})?) ?([kmgtp]?)i?b?", re.IGNORECASE)
_UNIT_EXPONENTS = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4, "p": 5}


def parse_bool(text: str) -> bool | None:
    """Parse a boolean as Go's `strconv.ParseBool` does; return None for any other text."""
    return _BOOLEANS.get(text)


def parse_size(text: str, kilo: int = 1024) -> int | None:
    """Parse a size such as "10m" or "1.5 GB" into bytes; return None for any other text.

    `kilo` is the base of the unit prefixes: 1024 for memory, 1000 for log files.
    """
    match = _SIZE.fullmatch(text)
    return int(float(match[1]) * kilo ** _UNIT_EXPONENTS[match[2].lower()]) if match else None
