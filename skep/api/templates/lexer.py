"""Split a Go text/template into tokens, in linear time."""

from __future__ import annotations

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
            # Each field of a chain and each string escape counts as a token of the budget.
            count = text.count(b".") if kind == "field" else 1 + text.count(b"\\")
            self._budget.spend_tokens(count)
            self.position = match.end()
            yield Token(text.decode() if kind == "operator" else kind, text, match.start(kind))
