"""Parse the string, character and number literals of Go templates."""

from __future__ import annotations

import json
import math
import re

from skep.api.templates.errors import TemplateError, excerpt

_ESCAPE = re.compile(
    rb"\\(?:u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}"
    rb"|x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-3][0-7]{2}|.)"
)
_SHORT_ESCAPES = dict(zip(b"abfnrtv\\/", b"\a\b\f\n\r\t\v\\/", strict=True))
_OCTAL = re.compile(r"[+-]?0[0-9_]+")
_IMAGINARY = re.compile(r"(?P<real>.*[^eEpP](?=[+-]))?(?P<imaginary>.+)i")
_NUMBER_LIMIT_BYTES = 100


def parse_string(literal: bytes) -> bytes:
    """Return the value of a quoted or raw literal. Errors: TemplateError."""
    quote, body = literal[0], literal[1:-1]
    if quote == ord("`"):
        return body.replace(b"\r", b"")
    try:
        return _ESCAPE.sub(lambda escape: _unescape(escape[0], quote), body)
    except (ValueError, KeyError, OverflowError) as error:
        raise TemplateError(f"invalid syntax: {excerpt(literal)}") from error


def _unescape(escape: bytes, quote: int) -> bytes:
    """Return the bytes that one backslash escape stands for."""
    letter = escape[1]
    if len(escape) == 2:
        return bytes([letter if letter == quote else _SHORT_ESCAPES[letter]])
    if letter == ord("x"):
        return bytes([int(escape[2:], 16)])
    if letter == ord("u"):
        return str(json.loads(b'"%b"' % escape)).encode()
    if letter == ord("U"):
        return chr(int(escape[2:], 16)).encode()
    return bytes([int(escape[1:], 8)])


def parse_character(literal: bytes) -> int:
    """Return the code point of `'a'`. Errors: TemplateError."""
    value = parse_string(literal)
    if len(value) == 1:
        return value[0]
    try:
        return ord(value.decode())
    except (TypeError, ValueError) as error:
        raise TemplateError(f"malformed character constant: {excerpt(literal)}") from error


def parse_number(literal: bytes) -> int | float | complex:
    """Return the value of a number. Errors: TemplateError."""
    if len(literal) > _NUMBER_LIMIT_BYTES:
        raise TemplateError(f"number too long: the limit is {_NUMBER_LIMIT_BYTES} characters")
    if literal.isdigit() and len(literal) < 10 and not literal.startswith(b"0"):
        return int(literal)
    text = literal.decode()
    try:
        if parts := text.endswith("i") and _IMAGINARY.fullmatch(text):
            return complex(_parse_float(parts["real"] or "0"), _parse_float(parts["imaginary"]))
        if re.search("[.pP]" if "x" in text.lower() else "[.eE]", text):
            return _parse_float(text)
        number = int(text, 8 if _OCTAL.fullmatch(text) else 0)
    except (ValueError, OverflowError) as error:
        raise TemplateError(f'bad number syntax: "{text}"') from error
    if not -(1 << 63) <= number < 1 << 63:
        raise TemplateError(f"{text} overflows int")
    return number


def _parse_float(text: str) -> float:
    number = float.fromhex(text.replace("_", "")) if "p" in text.lower() else float(text)
    if not math.isfinite(number):
        raise OverflowError
    return number
