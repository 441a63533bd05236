"""Match filter values as regular expressions in RE2 syntax, as Go's `regexp` does.

RE2 runs in linear time for any pattern that a client sends; Python's `re` does not.
Why this library: docs/decisions/0017-patterns-by-re2.md
"""

from __future__ import annotations

from collections.abc import Collection
from functools import lru_cache

import re2

_OPTIONS = re2.Options()
_OPTIONS.log_errors = False
_OPTIONS.max_mem = 1 << 20
_CACHE_SIZE = 64


def matches_any(text: str, patterns: Collection[str]) -> bool:
    """Return whether a text equals one of the patterns, or a pattern matches a part of it.

    A pattern that is invalid or too large (a megabyte once compiled) matches only itself.
    Source:  Docker's `filters.Args.Match`, which ignores patterns that do not compile.
    """
    return text in patterns or any(_matches(pattern, text) for pattern in patterns)


def _matches(pattern: str, text: str) -> bool:
    compiled = compile_re2(pattern)
    return compiled is not None and compiled.search(text) is not None


@lru_cache(_CACHE_SIZE)
def compile_re2(pattern: str) -> re2._Regexp | None:
    """Return a compiled pattern; None if it is invalid or too large."""
    try:
        return re2.compile(pattern, _OPTIONS)
    except (re2.error, UnicodeEncodeError):  # the latter: a lone surrogate from JSON
        return None
