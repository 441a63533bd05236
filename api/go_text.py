"""Booleans and sizes in texts, as Go programs read them."""

from __future__ import annotations

import re

_BOOLEANS = dict.fromkeys(["1", "t", "T", "TRUE", "true", "True"], True)
_BOOLEANS |= dict.fromkeys(["0", "f", "F", "FALSE", "false", "False"], False)
_SIZE = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,18})?) ?([kmgtp]?)i?b?", re.IGNORECASE)
_POWERS = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4, "p": 5}


def parse_bool(text: str) -> bool | None:
    """Return a boolean, None for any other text. Source: Go's `strconv.ParseBool`."""
    return _BOOLEANS.get(text)


def parse_size(text: str, kilo: int = 1024) -> int | None:
    """Return the bytes of "10m", "1.5 GB" and the like, None for any other text.

    `kilo` is the number of bytes that a k means: 1024 for memory, 1000 for log files.
    """
    found = _SIZE.fullmatch(text)
    return int(float(found[1]) * kilo ** _POWERS[found[2].lower()]) if found else None
