"""Split `command` and `entrypoint` into arguments. No shell is involved."""

from __future__ import annotations

import re
from typing import Final

from skep.client.compose.core.readers import list_of, read_text
from skep.client.compose.core.report import InvalidValue
from skep.client.compose.core.values import Value

# Unlike in a shell, a backslash escapes any character, also within double quotes.
_TOKEN: Final = re.compile(
    r"""(?P<space>[ \t\r\n]+)|'(?P<single>[^']*)'|"(?P<double>(?:[^"\\]|\\.|(?!))*+)"|"""
    r"""\\(?P<escaped>.)|(?P<bare>[^ \t\r\n'"\\]+)""",
    re.DOTALL,
)
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_SHELL_OPERATOR: Final = re.compile(r"[;&|<>]")
_read_arguments: Final = list_of(read_text)


def read_command(value: Value) -> list[str]:
    """Read a list of arguments, or split a string into arguments."""
    return list(_read_arguments(value)) if value.is_list else _split_command(value)


def read_health_test(value: Value) -> list[str]:
    """Read the command of a health check; a string is run by a shell."""
    return list(_read_arguments(value)) if value.is_list else ["CMD-SHELL", value.as_text()]


def _split_command(value: Value) -> list[str]:
    text, report = value.as_text(), value.report
    if "\N{NO-BREAK SPACE}" in text:
        report.warn(value.location, "a no-break space (U+00A0) does not separate arguments")
    words: list[list[str]] = []
    position, is_in_word = 0, False
    while position < len(text):
        report.spend(value.location, 1)
        token = _TOKEN.match(text, position)
        if token is None:
            raise InvalidValue("a quote is not closed, or a backslash ends the text")
        position = token.end()
        bare = token["bare"] or ""
        if report.is_compose and _SHELL_OPERATOR.search(bare):
            raise InvalidValue("no shell runs this command, so ; & | < > need quotes, or sh -c '…'")
        if token["space"]:
            is_in_word = False
        elif bare.startswith("#") and not is_in_word and not report.is_compose:
            report.warn_of_dialect(value.location, "a # starts a comment")
            position = text.find("\n", position) + 1 or len(text)
        else:
            if not is_in_word:
                words.append([])
            is_in_word = True
            words[-1].append(_unquote(token))
    return ["".join(word) for word in words]


def _unquote(token: re.Match[str]) -> str:
    if token["double"]:
        return _ESCAPE.sub(r"\1", token["double"])
    return token["single"] or token["escaped"] or token["bare"] or ""
