"""Remove from a message everything that Skep has not written itself.

An error may quote an argument, an address with a password, or a program's output, and no pattern
recognizes all of them. So a word stays only if it is the name of an object, an IP address, or part
of a pair of words that occurs in the string literals of Skep's source:

    f"cannot mount {volume}: {error}"     has the pairs (cannot, mount) and (mount, VALUE)
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from ipaddress import ip_interface
from itertools import pairwise, product
from typing import Final

from skep.api.access.redaction import HIDDEN

WordPair = tuple[str, str]

_VALUE: Final = "{}"
"""Stands for a template's placeholder, and in a message for a name, an address or a number."""
_MAX_MESSAGE_LENGTH: Final = 2000
_SHORT_ID_LENGTH: Final = 12
_QUOTES: Final = "\"'"
_OPENING: Final = "\"'`([<"
_CLOSING: Final = "\"'`)]>.,:;"
_LITERAL: Final = re.compile(
    r"""(?s:\"\"\".*?\"\"\")|\#.*|"((?:[^"\\\n]|\\.)*)"|'((?:[^'\\\n]|\\.)*)'"""
)
_PLACEHOLDER: Final = re.compile(r"\{[^{}]*\}")
_NUMBER: Final = re.compile(r"-?\d{1,5}(?:\.\d{1,3})?(?:%|[a-z]{1,2}|/tcp|/udp)?")
_HOST_PORT: Final = re.compile(r"\[?(.+?)\]?:\d{1,5}")
_LOG_EVENT: Final = re.compile(r"[a-z_]+(?:\.[a-z_]+)+")


def list_word_pairs(source: str) -> Iterator[WordPair]:
    """Yield the pairs of words in the string literals of a module, except its docstrings."""
    for double_quoted, single_quoted in _LITERAL.findall(source):
        if " " in (literal := double_quoted or single_quoted):
            yield from split_phrase(_PLACEHOLDER.sub(_VALUE, literal))


def split_phrase(phrase: str) -> Iterator[WordPair]:
    """Yield each pair of neighbouring words."""
    words = (_VALUE if _VALUE in token else _strip(token).lower() for token in phrase.split())
    return (pair for pair in pairwise(words) if pair != (_VALUE, _VALUE))


def is_log_event(text: str) -> bool:
    """Return whether a text has the form of an event's name, such as `task.started`."""
    return _LOG_EVENT.fullmatch(text) is not None


class MessageFilter:
    """Filters messages by Skep's pairs of words, and by the names that it has been given."""

    def __init__(self, pairs: Iterable[WordPair]) -> None:
        self._pairs = frozenset(pairs)
        self._names: set[str] = set()

    def add_name(self, name: str) -> None:
        """Allow a name or an id that the bundle has anyway, also in its usual short forms."""
        if name not in self._names and not _NUMBER.fullmatch(name):
            self._names.update((name, name.removeprefix("/"), name.partition("@")[0]))
            if name.isalnum() and len(name) >= 2 * _SHORT_ID_LENGTH:
                self._names.add(name[:_SHORT_ID_LENGTH])

    def apply(self, message: str) -> str:
        """Return a message with `HIDDEN` in place of each run of foreign words."""
        tokens = message[:_MAX_MESSAGE_LENGTH].split()
        is_name = [self._is_name(_strip(token)) for token in tokens]
        # A name may also be an ordinary word, such as `container`.
        readings = [
            (_to_word(token), _VALUE) if is_value or _is_bare_number(token) else (_to_word(token),)
            for token, is_value in zip(tokens, is_name, strict=True)
        ]
        matches = (not self._pairs.isdisjoint(product(*pair)) for pair in pairwise(readings))
        is_paired = [False, *matches, False]
        kept: list[str] = []
        for index, token in enumerate(tokens):
            if is_name[index] or is_paired[index] or is_paired[index + 1]:
                kept.append(token)
            elif kept[-1:] != [HIDDEN]:
                kept.append(HIDDEN)
        return " ".join(kept)

    def _is_name(self, word: str) -> bool:
        if not word or word in self._names:
            return bool(word)
        match = _HOST_PORT.fullmatch(word)
        if _is_address(word) or (match and _is_address(match[1])):
            return True
        # A task, as in `web.1.ID`, or an object with its kind, as in `node/node1`.
        first, *rest = re.split(r"[./]", word)
        return first in self._names and all(
            part in self._names or (part.isdecimal() and len(part) < 5) for part in rest
        )


def _strip(token: str) -> str:
    return token.lstrip(_OPENING).rstrip(_CLOSING)


def _to_word(token: str) -> str:
    return "" if _VALUE in token else _strip(token).lower()


def _is_bare_number(token: str) -> bool:
    """Return whether a token is a short number. One in quotes is a user's input, perhaps a PIN."""
    return _NUMBER.fullmatch(_strip(token)) is not None and not {*token} & {*_QUOTES}


def _is_address(word: str) -> bool:
    if "%" in word or (word.count(".") != 3 and word.count(":") < 2):  # a zone is free text
        return False
    try:
        ip_interface(word)
    except ValueError:
        return False
    return True
