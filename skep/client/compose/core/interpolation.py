"""Replace `$NAME`, `${NAME}` and `${NAME:-default}` with the values of variables.

As in the POSIX shell, the text after an operator such as `:-` is called the *word*.
"""

from __future__ import annotations

import re
from collections import ChainMap
from collections.abc import Mapping
from typing import Final

from skep.client.compose.core.report import CHARACTERS_PER_VALUE, InvalidValue, Location, Report

MAX_NESTING: Final = 20
_NAME: Final = r"[_a-zA-Z][_a-zA-Z0-9]*"
_TOKEN: Final = re.compile(
    rf"\$\$|\$(?P<bare>{_NAME})|\$\{{(?P<braced>{_NAME})(?P<operator>\}}|:?[-+?])|\$\{{|[{{}}]"
)
# Docker expands no variables inside a default, and accepts one without braces: `$NAME-default`.
_DOCKER_TOKEN: Final = re.compile(
    rf"\$(?:\$|(?P<brace>\{{)?(?P<name>{_NAME})(?:(?P<operator>:?[-?])(?P<word>[^}}]*))?(?(brace)\}}))"
)
_COMPOSE_ONLY_SYNTAX: Final = re.compile(rf"\$\{{{_NAME}(?::?\+|:?[-?][^}}$]*\$\{{)")
_SYNTAX_HINT: Final = "write ${NAME} or ${NAME:-default}, or $$ for a dollar sign"


def overlay(*variables: Mapping[str, str]) -> Mapping[str, str]:
    """Return a combined view of the mappings, in which earlier mappings take precedence.

    Unlike a copy, the view keeps environment variable names case-insensitive on Windows.
    """
    return ChainMap(*variables)  # type: ignore[arg-type]  # the view is never modified


def interpolate(text: str, variables: Mapping[str, str], location: Location, report: Report) -> str:
    """Expand the variables in a text by Compose's rules. Errors: InvalidValue."""
    if "$" not in text:
        return text
    return _Expansion(text, variables, location, report).expand(depth=0, is_used=True)


def interpolate_as_docker(text: str, variables: Mapping[str, str]) -> str | None:
    """Expand variables as `docker stack deploy` does. The text must be valid for `interpolate`.

    Returns None if the text has a nested default or `${NAME:+word}`, which only Compose supports.
    """

    def substitute(match: re.Match[str]) -> str:
        if match["name"] is None:
            return "$"
        value, operator = variables.get(match["name"]), match["operator"] or ""
        is_default = operator.endswith("-") and not _is_set(value, operator)
        return match["word"] if is_default else value or ""

    return None if _COMPOSE_ONLY_SYNTAX.search(text) else _DOCKER_TOKEN.sub(substitute, text)


def _is_set(value: str | None, operator: str) -> bool:
    """Return whether a variable is set. Operators with a colon treat an empty value as unset."""
    return bool(value) if operator.startswith(":") else value is not None


class _Expansion:
    """One pass over a text, which recurses into the word after each operator."""

    def __init__(
        self, text: str, variables: Mapping[str, str], location: Location, report: Report
    ) -> None:
        self._text = text
        self._variables = variables
        self._location = location
        self._report = report
        self._position = 0

    def expand(self, depth: int, is_used: bool) -> str:
        """Expand up to the end of the text or, in a nested word, up to its closing brace.

        If `is_used` is false, the result is discarded, so unset variables are not reported.
        """
        if depth > MAX_NESTING:
            raise InvalidValue(f"variables are nested more than {MAX_NESTING} levels deep")
        parts, open_braces = [], 0
        while token := _TOKEN.search(self._text, self._position):
            parts.append(self._text[self._position : token.start()])
            self._position = token.end()
            if token[0] == "}" and depth and not open_braces:
                return "".join(parts)
            open_braces += {"{": 1, "}": -1}.get(token[0], 0)
            parts.append(self._substitute(token, depth, is_used))
            self._report.spend(self._location, 1 + len(parts[-1]) // CHARACTERS_PER_VALUE)
        if depth:
            raise InvalidValue(f"a variable lacks its closing brace: {_SYNTAX_HINT}")
        return "".join(parts) + self._text[self._position :]

    def _substitute(self, token: re.Match[str], depth: int, is_used: bool) -> str:
        name, operator = token["bare"] or token["braced"], token["operator"]
        if token[0] == "${":
            raise InvalidValue(f"invalid variable: {_SYNTAX_HINT}")
        if name is None:
            return token[0][0]
        value = self._variables.get(name)
        if value is None and is_used:
            self._report.unset_variables.setdefault(self._location, set()).add(name)
        if operator in (None, "}"):
            if value is None and is_used:
                self._warn_unset(token)
            return value or ""
        is_set = _is_set(value, operator)
        needs_word = is_set == operator.endswith("+")
        word = self.expand(depth + 1, is_used and needs_word)
        if operator.endswith("?") and is_used and not is_set:
            if self._report.keeps_unset_variables:
                return f"${{{name}}}"
            reason = self._text[token.end() : self._position - 1]  # unexpanded, to hide secrets
            raise InvalidValue(f"the variable {name} is required: {reason or 'set it'}")
        return word if needs_word else value or ""

    def _warn_unset(self, token: re.Match[str]) -> None:
        name = token["braced"] or token["bare"]
        # Omit the name if it may be part of a secret, as in the password `pa$sword`.
        is_inside_word = token["bare"] and self._text[token.start() - 1 : token.start()].isalnum()
        if is_inside_word or not (token["braced"] or name.isupper()):
            text = "a $ starts a variable that is not set: write $$ for a dollar sign"
        else:
            text = f"the variable {name} is not set, and is replaced with nothing"
        self._report.warn(self._location, text)
