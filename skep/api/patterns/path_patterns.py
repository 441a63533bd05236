"""Path patterns of `.dockerignore`, `--exclude` and `--parents`.

`*` and `?` stop at a slash; `**` does not. A pattern that starts with `!` is an exception to
earlier patterns. A pattern that matches a directory covers its contents. The last match wins.
Source:  the Dockerfile reference.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable
from itertools import groupby, islice

from skep.api.errors import InvalidArgument
from skep.api.patterns.wildcards import Regex, translate_to_regex

_MAX_PATTERNS = 20_000
_MAX_EXCEPTIONS = 2_500
_MAX_WILDCARDS = 30_000  # RE2 needs up to a kilobyte per wildcard
# This prefix matches the empty string, but makes the regex ambiguous.
# That keeps RE2 from building one-pass tables, which are very large.
_AMBIGUOUS_PREFIX = r"(?:\x00*\x00)?"
_WILDCARD = re.compile(r"[*?[\\]")
_MAX_PATTERN_CHARS = 4096  # PATH_MAX
_PATTERNS_PER_REGEX = 200  # keeps each RE2 program within a few megabytes


class PathPatterns:
    """An ordered list of compiled patterns. Paths are relative and normalized: `a/b`."""

    def __init__(self, patterns: Iterable[str]) -> None:
        """Compile patterns, skipping empty ones. Errors: InvalidArgument."""
        paths = list(
            islice((pair for pair in map(_parse_pattern, patterns) if pair[1]), _MAX_PATTERNS + 1)
        )
        if len(paths) > _MAX_PATTERNS:
            raise InvalidArgument(f"more than {_MAX_PATTERNS} path patterns")
        if any(len(path) > _MAX_PATTERN_CHARS for _, path in paths):
            raise InvalidArgument(f"a path pattern is longer than {_MAX_PATTERN_CHARS} characters")
        if sum(not is_positive for is_positive, _ in paths) > _MAX_EXCEPTIONS:
            raise InvalidArgument(f"more than {_MAX_EXCEPTIONS} path patterns start with !")
        if sum(path.count(char) for _, path in paths for char in "*?[-") > _MAX_WILDCARDS:
            raise InvalidArgument(f"path patterns have more than {_MAX_WILDCARDS} wildcards")
        self._exception_prefixes = tuple(
            _WILDCARD.split(path, maxsplit=1)[0] for is_positive, path in paths if not is_positive
        )
        regexes = [(is_positive, _to_regex(path)) for is_positive, path in paths]
        self._groups: list[tuple[bool, Regex]] = [
            (is_positive, expression)
            for is_positive, group in groupby(regexes, key=lambda pair: pair[0])
            for expression in _compile([text for _, text in group])
        ][::-1]
        self._any_pattern = (
            _compile([text for _, text in regexes]) if len(self._groups) > 1 else None
        )

    def __bool__(self) -> bool:
        """Return whether there is any pattern."""
        return bool(self._groups)

    def __contains__(self, path: object) -> bool:
        """Return whether a path is matched."""
        return self.matches(str(path))

    @property
    def has_exceptions(self) -> bool:
        """Whether a `!` pattern may re-include entries of a matched directory."""
        return any(not is_positive for is_positive, _ in self._groups)

    def may_include_below(self, directory: str) -> bool:
        """Return whether a `!` pattern may re-include entries of this matched directory."""
        below = f"{directory}/"
        return any(p.startswith(below) or below.startswith(p) for p in self._exception_prefixes)

    def matches(self, path: str) -> bool:
        """Return whether a path or one of its parent directories matches."""
        if self._any_pattern is not None and not any(
            regex.matches(path) for regex in self._any_pattern
        ):
            return False  # fast path: most paths match no pattern at all
        for is_positive, expression in self._groups:
            if expression.matches(path):
                return is_positive
        return False


def _compile(regexes: list[str]) -> list[Regex]:
    batches = (
        regexes[start : start + _PATTERNS_PER_REGEX]
        for start in range(0, len(regexes), _PATTERNS_PER_REGEX)
    )
    return [Regex(f"{_AMBIGUOUS_PREFIX}(?:{'|'.join(batch)})(?:/.*)?") for batch in batches]


def _to_regex(path: str) -> str:
    """Translate a pattern to a regular expression. As in Moby, `**.log` is a suffix match."""
    suffix = path.removeprefix("**")
    if suffix != path and not suffix.startswith("/") and not set("*?[\\") & set(suffix):
        return f".*{re.escape(suffix)}"
    return translate_to_regex(path, allow_double_star=True)


def _parse_pattern(pattern: str) -> tuple[bool, str]:
    """Return whether a pattern is positive (has no `!`), and its normalized path.

    The path is "" for a blank pattern.
    """
    text = pattern.strip()
    is_positive = not text.startswith("!")
    text = text.removeprefix("!").strip()
    if not text:
        if not is_positive:
            raise InvalidArgument('illegal exclusion pattern: "!"')
        return True, ""
    return is_positive, posixpath.normpath("/" + text).lstrip("/") or "."
