"""Escape strings as Go does: for Go source, HTML, JavaScript and URL queries."""

from __future__ import annotations

import re
from collections.abc import Callable

from skep.api.templates.limits import Budget
from skep.api.templates.values import from_runes, to_runes

_SHORT_ESCAPES = dict(zip("\a\b\f\n\r\t\v", "abfnrtv", strict=True))
_HTML = {"\0": "\ufffd", '"': "&#34;", "'": "&#39;", "&": "&amp;", "<": "&lt;", ">": "&gt;"}
_HTML_SPECIAL = re.compile("[\0\"'&<>]")
_JS_SPECIAL = re.compile(r"[^ -\x7f]|[\\'\"<>&=]")
_QUERY_SPECIAL = re.compile(r"[^A-Za-z0-9_.~-]")
_QUOTE_SPECIAL = {quote: re.compile(rf"[^ -~]|[\\{quote}]") for quote in "\"'"}


def replace_special(
    budget: Budget, special: re.Pattern[str], replace: Callable[[str], str], text: bytes
) -> bytes:
    """Replace each match of `special`, charging one budget step per match. Errors: LimitError."""

    def substitute(match: re.Match[str]) -> str:
        budget.spend_steps(1)
        return replace(match[0])

    budget.spend_text(2 * len(text))
    return from_runes(special.sub(substitute, to_runes(text)))


def is_invalid_byte(rune: str) -> bool:
    """Return whether a character from `to_runes` is the surrogate escape of an invalid byte."""
    return "\udc80" <= rune <= "\udcff"


def quote_go(budget: Budget, text: bytes, quote: str = '"', *, ascii_only: bool = False) -> bytes:
    """Return a Go literal for a string or character."""

    def escape(rune: str) -> str:
        code = ord(rune)
        if rune in ("\\", quote) or rune in _SHORT_ESCAPES:
            return "\\" + _SHORT_ESCAPES.get(rune, rune)
        if code < 0x80 or is_invalid_byte(rune):
            return f"\\x{code & 0xFF:02x}"
        if rune.isprintable() and not ascii_only:
            return rune
        return f"\\u{code:04x}" if code <= 0xFFFF else f"\\U{code:08x}"

    mark = quote.encode()
    return mark + replace_special(budget, _QUOTE_SPECIAL[quote], escape, text) + mark


def escape_html(budget: Budget, text: bytes) -> bytes:
    """Escape a string for HTML."""
    return replace_special(budget, _HTML_SPECIAL, _HTML.__getitem__, text)


def escape_js(budget: Budget, text: bytes) -> bytes:
    """Escape a string for a JavaScript literal."""

    def escape(rune: str) -> str:
        if rune in "\\'\"":
            return "\\" + rune
        is_safe = not rune.isascii() and (rune.isprintable() or is_invalid_byte(rune))
        return rune if is_safe else f"\\u{ord(rune):04X}"

    return replace_special(budget, _JS_SPECIAL, escape, text)


def escape_query(budget: Budget, text: bytes) -> bytes:
    """Escape a string for the query of a URL."""

    def escape(rune: str) -> str:
        return "+" if rune == " " else "%" + from_runes(rune).hex("%").upper()

    return replace_special(budget, _QUERY_SPECIAL, escape, text)
