"""Split a Dockerfile instruction into words; variables and quotes stay in them.

`escape` is the escape character: a backslash, or the one that the file's `# escape=` sets.
Source:  the Dockerfile reference.
"""

from __future__ import annotations

import json
import re
from functools import cache

from api.errors import InvalidArgument

BACKSLASH = "\\"

_BLANKS = re.compile(r"[\t\v\f\r ]+")  # without the line feed, which may occur in here-documents
_FLAGS = 1000
_SPACE = re.compile(r"\s*")
_HALF_LETTERS = re.compile("[\ud800-\udfff]")
_JSON = json.JSONDecoder()


def split(text: str, escape: str = BACKSLASH) -> list[str]:
    """Return the words; quotes and the escape character protect blanks."""
    return _word(escape).findall(text)


def split_at_blanks(text: str) -> list[str]:
    """Return the words of instructions in which quotes do not protect blanks, such as COPY."""
    return [word for word in _BLANKS.split(text) if word]


def key_values(name: str, text: str, escape: str = BACKSLASH) -> tuple[list[tuple[str, str]], bool]:
    """Return the keys and values of ENV or LABEL, and whether they have the legacy form.

    Shape:   `key=value key2="a b"`, or the legacy form `key value with blanks`.
    Errors:  InvalidArgument with the instruction's `name`.
    """
    words = split(text, escape)
    if not words:
        raise InvalidArgument(f"{name} requires at least one argument")
    if "=" not in words[0]:
        key, *value = text.split(None, 1)
        if not value:
            raise InvalidArgument(f"{name} must have two arguments")
        return [(key, value[0])], True
    pairs = [word.partition("=") for word in words]
    for key, equals, _ in pairs:
        if not equals:
            raise InvalidArgument(
                f'Syntax error - can\'t find = in "{key[:64]}". Must be of the form: name=value'
            )
        if not key:
            raise InvalidArgument(f"{name} names can not be blank")
    return [(key, value) for key, _, value in pairs], False


def json_words(text: str) -> list[str] | None:
    """Return the words of a JSON list, None for any other text. Text after the list is ignored.

    Errors:  InvalidArgument for a list with other elements than strings.
    """
    if not text.startswith("["):
        return None
    try:
        found, _ = _JSON.raw_decode(text)
    except (ValueError, RecursionError):
        return None
    if not all(isinstance(word, str) for word in found):
        raise InvalidArgument(
            "when using JSON array syntax, arrays must be comprised of strings only"
        )
    return [_HALF_LETTERS.sub("\ufffd", word) for word in found]


def take_flags(text: str, escape: str = BACKSLASH) -> tuple[list[str], str]:
    """Return the words at the beginning that start with `--`, without quotes, and the rest.

    The word `--` alone ends them, and is dropped.
    Errors:  InvalidArgument for more flags than any instruction has.
    """
    flags: list[str] = []
    at = 0
    while text.startswith("--", at) and (found := _word(escape).match(text, at)):
        at = _SPACE.match(text, found.end()).end()  # type: ignore[union-attr]  # it fits anywhere
        flag = without_quotes(found[0], escape)
        if flag == "--":
            break
        flags.append(flag)
        if len(flags) > _FLAGS:
            raise InvalidArgument("too many flags")
    return flags, text[at:]


def without_quotes(word: str, escape: str = BACKSLASH) -> str:
    """Return a word without its quotes and escape characters."""
    found: list[str] = []
    quote = ""
    letters = iter(word)
    for letter in letters:
        if letter == escape:
            found.append(next(letters, ""))
        elif quote:
            quote = "" if letter == quote else quote
            found.append(letter if quote else "")
        elif letter in "\"'":
            quote = letter
        else:
            found.append(letter)
    return "".join(found)


@cache
def _word(escape: str) -> re.Pattern[str]:
    """Return the pattern of a word. It never backtracks, so it takes linear time."""
    letter = re.escape(escape)
    return re.compile(
        rf"""(?: [^\s"'{letter}]++
          | {letter}(?:.|\Z)
          | ' [^']*+ (?:'|\Z)
          | " (?:[^"{letter}]++ | {letter}.)*+ (?:"|{letter}?\Z)
          )++""",
        re.DOTALL | re.VERBOSE,
    )
