"""Split a Dockerfile instruction into its `--name=value` flags and its words.

`escape` is the escape character: a backslash, unless the `# escape=` directive overrides it.
Source:  the Dockerfile reference.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache

from engine.builder.dockerfile.errors import suggest
from skep.api.errors import InvalidArgument

BACKSLASH = "\\"

# Excludes the line feed, which may occur in here-documents.
_WHITESPACE = re.compile(r"[\t\v\f\r ]+")
_MAX_FLAGS = 1000
_SPACE = re.compile(r"\s*")
_SURROGATES = re.compile("[\ud800-\udfff]")
_JSON_DECODER = json.JSONDecoder()


def split_words(text: str, escape: str = BACKSLASH) -> list[str]:
    """Split at whitespace that is neither quoted nor escaped."""
    return _compile_word_pattern(escape).findall(text)


def split_at_whitespace(text: str) -> list[str]:
    """Split at all whitespace, even inside quotes, as instructions such as COPY do."""
    return [word for word in _WHITESPACE.split(text) if word]


def parse_key_values(
    name: str, text: str, escape: str = BACKSLASH
) -> tuple[list[tuple[str, str]], bool]:
    """Return the keys and values of ENV or LABEL, and whether the legacy form was used.

    Syntax:  `key=value key2="a b"`, or the legacy form `key value with spaces`.
    Errors:  InvalidArgument. `name` is the instruction's keyword, for use in the message.
    """
    words = split_words(text, escape)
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


def parse_json_array(text: str) -> list[str] | None:
    """Parse a JSON array of strings, ignoring trailing text; return None for any other text.

    Errors:  InvalidArgument for an array with elements that are not strings.
    """
    if not text.startswith("["):
        return None
    try:
        elements, _ = _JSON_DECODER.raw_decode(text)
    except (ValueError, RecursionError):
        return None
    if not all(isinstance(word, str) for word in elements):
        raise InvalidArgument(
            "when using JSON array syntax, arrays must be comprised of strings only"
        )
    return [_SURROGATES.sub("\ufffd", word) for word in elements]


def split_flags(text: str, escape: str = BACKSLASH) -> tuple[list[str], str]:
    """Return the leading `--` flags, with quotes removed, and the remaining text.

    A bare `--` ends the flags and is dropped.
    Errors:  InvalidArgument for too many flags.
    """
    flags: list[str] = []
    position = 0
    while text.startswith("--", position) and (
        match := _compile_word_pattern(escape).match(text, position)
    ):
        position = _SPACE.match(text, match.end()).end()  # type: ignore[union-attr]  # always matches
        flag = unquote(match[0], escape)
        if flag == "--":
            break
        flags.append(flag)
        if len(flags) > _MAX_FLAGS:
            raise InvalidArgument("too many flags")
    return flags, text[position:]


def unquote(word: str, escape: str = BACKSLASH) -> str:
    """Return a word without its quotes and escape characters."""
    parts: list[str] = []
    quote = ""
    chars = iter(word)
    for char in chars:
        if char == escape:
            parts.append(next(chars, ""))
        elif quote:
            quote = "" if char == quote else quote
            parts.append(char if quote else "")
        elif char in "\"'":
            quote = char
        else:
            parts.append(char)
    return "".join(parts)


@cache
def _compile_word_pattern(escape: str) -> re.Pattern[str]:
    """Return the regex that matches one word. It never backtracks, so it runs in linear time."""
    escape_re = re.escape(escape)
    return re.compile(
        rf"""(?: [^\s"'{escape_re}]++
          | {escape_re}(?:.|\Z)
          | ' [^']*+ (?:'|\Z)
          | " (?:[^"{escape_re}]++ | {escape_re}.|(?!))*+ (?:"|{escape_re}?\Z)
          |(?!))++""",
        re.DOTALL | re.VERBOSE,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class FlagSpec:
    """The flags that an instruction accepts: single-valued, repeatable and boolean."""

    strings: Collection[str] = ()
    lists: Collection[str] = ()
    booleans: Collection[str] = ()


@dataclass(frozen=True, slots=True)
class Flags:
    """The parsed flags of an instruction."""

    values: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def get(self, name: str) -> str:
        """Return a flag's value, or "" if the flag is not set."""
        return self.values.get(name, ("",))[0]

    def get_all(self, name: str) -> tuple[str, ...]:
        """Return all values of a repeatable flag."""
        return self.values.get(name, ())

    def get_bool(self, name: str) -> bool | None:
        """Return the value of a boolean flag, or None if the flag is not set."""
        return self.get(name) == "true" if name in self.values else None


def parse_flags(words: Sequence[str], spec: FlagSpec) -> Flags:
    """Parse words of the form `--name=value`.

    Errors:  InvalidArgument for a flag that is unknown, is repeated, or is missing a value.
    """
    values: dict[str, tuple[str, ...]] = {}
    for word in words:
        name, equals, value = word[2:].partition("=")
        if name in spec.lists:
            values[name] = (*values.get(name, ()), value)
        elif name not in spec.strings and name not in spec.booleans:
            names = [*spec.strings, *spec.lists, *spec.booleans]
            raise InvalidArgument(f"unknown flag: --{name[:64]}{suggest(name, names)}")
        elif name in values:
            raise InvalidArgument(f"duplicate flag specified: --{name}")
        elif name in spec.booleans:
            values[name] = (_parse_bool(name, value if equals else "true"),)
            continue
        else:
            values[name] = (value,)
        if not equals:
            raise InvalidArgument(f"missing a value on flag: --{name}")
    return Flags(values)


def _parse_bool(name: str, value: str) -> str:
    if not value:
        raise InvalidArgument(f"missing a value on flag: --{name}")
    if value.lower() not in {"true", "false"}:
        raise InvalidArgument(f"expecting boolean value for flag --{name}, not: {value[:64]}")
    return value.lower()
