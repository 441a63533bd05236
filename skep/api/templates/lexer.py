"""Split a Go text/template into tokens, in linear time, and parse its literals."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator
from typing import NamedTuple

from skep.api.templates.errors import TemplateError, excerpt
from skep.api.templates.limits import Budget

_SPACE = b" \t\r\n"
_LEFT_DELIM = re.compile(rb"\{\{(?P<trim>-[ \t\r\n])?(?P<comment>[ \t\r\n]*+/\*)?")
_RIGHT_DELIM = rb"[ \t\r\n]++-\}\}|[ \t\r\n]*+\}\}"
_COMMENT_RIGHT_DELIM = re.compile(_RIGHT_DELIM)
# Possessive quantifiers keep no backtracking state, so long tokens need no extra memory.
# `|(?!)` never matches. Possessive groups need it on Python before 3.11.5.
_TOKEN = re.compile(
    rb"(?P<right_delim>" + _RIGHT_DELIM + rb")|[ \t\r\n]*+(?:"
    rb"(?P<number>(?:[+-]\.?|\.)?[0-9](?:[eEpP][+-]|[\w.]|[+-](?=[0-9.])|(?!)){0,200}+)"
    rb"|(?P<field>(?:\.[\w\x80-\xff]++|(?!))++)"
    rb"|(?P<name>[\w\x80-\xff]++)"
    rb'|(?P<string>"(?:[^"\\\n]++|\\.|(?!))*+"|`[^`]*+`)'
    rb"|(?P<variable>\$[\w\x80-\xff]*+)"
    rb"|(?P<character>'(?:[^'\\\n]++|\\.|(?!))*+')"
    rb"|(?P<operator>:=|[=|(),.]))"
)
_UNTERMINATED = {
    b"": "unclosed action",
    b'"': "unterminated quoted string",
    b"`": "unterminated raw quoted string",
    b"'": "unterminated character constant",
}

_ESCAPE = re.compile(
    rb"\\(?:u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}"
    rb"|x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-3][0-7]{2}|.)"
)
_SHORT_ESCAPES = dict(zip(b"abfnrtv\\/", b"\a\b\f\n\r\t\v\\/", strict=True))
_OCTAL = re.compile(r"[+-]?0[0-9_]+")
_IMAGINARY = re.compile(r"(?P<real>.*[^eEpP](?=[+-]))?(?P<imaginary>.+)i")
_NUMBER_LIMIT_BYTES = 100


class Token(NamedTuple):
    """A token and its offset in the source.

    `kind` is `text`, `eof`, the name of a group in `_TOKEN`, or the operator itself.
    """

    kind: str
    text: bytes
    start: int


class Lexer:
    """Yields plain text, and the tokens of each action up to its `}}`. Comments are skipped."""

    def __init__(self, source: bytes, budget: Budget) -> None:
        self._source = source
        self._budget = budget
        self.position = 0

    def __iter__(self) -> Iterator[Token]:
        source, trim_left = self._source, False
        while True:
            opening = _LEFT_DELIM.search(source, self.position)
            text = source[self.position : opening.start() if opening else None]
            if trim_left:
                text = text.lstrip(_SPACE)
            if opening and opening["trim"]:
                text = text.rstrip(_SPACE)
            if text:
                yield Token("text", text, self.position)
            if opening is None:
                break
            self.position = opening.end()
            if opening["comment"]:
                self._skip_comment()
            else:
                yield from self._read_action()
            trim_left = source.endswith(b"-}}", 0, self.position)
        while True:
            yield Token("eof", b"EOF", len(source))

    def _skip_comment(self) -> None:
        self._budget.spend_tokens(1)
        end = self._source.find(b"*/", self.position)
        if end < 0:
            raise TemplateError("unclosed comment")
        closing = _COMMENT_RIGHT_DELIM.match(self._source, end + 2)
        if closing is None:
            raise TemplateError("comment ends before closing delimiter")
        self.position = closing.end()

    def _read_action(self) -> Iterator[Token]:
        kind = ""
        while kind != "right_delim":
            match = _TOKEN.match(self._source, self.position)
            if match is None:
                rest = self._source[self.position :].lstrip(_SPACE)
                unexpected = f'unexpected "{excerpt(rest[:1])}" in command'
                raise TemplateError(_UNTERMINATED.get(rest[:1], unexpected))
            kind = match.lastgroup or ""
            text = match[kind]
            # Each field of a chain and each string escape counts as one token against the budget.
            count = text.count(b".") if kind == "field" else 1 + text.count(b"\\")
            self._budget.spend_tokens(count)
            self.position = match.end()
            yield Token(text.decode() if kind == "operator" else kind, text, match.start(kind))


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
    """Return the code point of a character literal, such as `'a'`. Errors: TemplateError."""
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
