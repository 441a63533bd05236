"""Resolve unquoted YAML scalars, and turn them back into text, as Docker's Go libraries do."""

from __future__ import annotations

import math
import re
from datetime import datetime
from decimal import Decimal
from typing import Final

Scalar = str | int | float | bool | None

_KEYWORDS: Final[dict[str, Scalar]] = {
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
}
_MAX_NUMBER_LENGTH: Final = 400
_INTEGER: Final = re.compile(r"[-+]?(?:0[xX][0-9a-fA-F]+|0[oO][0-7]+|0[bB][01]+|[1-9][0-9]*)")
_LEADING_ZERO_OCTAL: Final = re.compile(r"[-+]?0[0-7]*")
_FLOAT: Final = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
_TIMESTAMP: Final = re.compile(
    r"(\d{4})-(\d\d?)-(\d\d?)(?:([Tt]| +)(\d\d?):(\d\d?):(\d\d?)(?:[.,](\d+))?(Z|[-+]\d\d:\d\d)?)?",
    re.ASCII,
)


def resolve_scalar(text: str) -> Scalar:
    """Return the null, boolean or number that an unquoted scalar stands for, or else its text."""
    if text in _KEYWORDS:
        return _KEYWORDS[text]
    if text[0] not in "+-.0123456789" or len(text) > _MAX_NUMBER_LENGTH:
        return text
    digits = text.replace("_", "")
    base = 8 if _LEADING_ZERO_OCTAL.fullmatch(digits) else 0
    if (base or _INTEGER.fullmatch(digits)) and -(2**63) <= int(digits, base) < 2**64:
        return int(digits, base)
    if _FLOAT.fullmatch(digits) and math.isfinite(float(digits)):
        return float(digits)
    return text


def reformat_scalar(text: str) -> str:
    """Format an unquoted scalar as Docker does in a variable or label: `1.10` becomes `1.1`."""
    match resolve_scalar(text):
        case None:
            return ""
        case bool(flag):
            return str(flag).lower()
        case int(number):
            return str(number)
        case float(number):
            return _format_float(number)
        case _:
            return _format_timestamp(text) or text


def _format_float(number: float) -> str:
    """Format a number as Go's `%v` does: the fewest digits, and an exponent for large ones."""
    decimal = Decimal(repr(number)).normalize()
    if -4 <= decimal.adjusted() < 6:
        return f"{decimal:f}"
    return f"{decimal.scaleb(-decimal.adjusted()):f}e{decimal.adjusted():+03d}"


def _format_timestamp(text: str) -> str | None:
    """Format a date as Go's `time.Time` does; return None if the text is not a date."""
    match = _TIMESTAMP.fullmatch(text)
    if match is None:
        return None
    year, month, day, separator, hour, minute, second, fraction, zone = match.groups("")
    if (separator in ("T", "t")) != bool(zone):
        return None
    try:
        time = datetime.fromisoformat(
            f"{year}-{month:0>2}-{day:0>2}T{hour:0>2}:{minute:0>2}:{second:0>2}"
        )
    except ValueError:
        return None
    offset = zone.replace(":", "") if zone not in ("", "Z") else "+0000"
    fraction = f".{fraction[:9]}".rstrip("0").rstrip(".")
    return f"{time}{fraction} {offset} {'UTC' if offset == '+0000' else offset}"
