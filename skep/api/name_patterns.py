"""Match filter values as regular expressions in RE2 syntax, as Go's `regexp` does.

RE2 runs in linear time for any pattern that a client sends; Python's `re` does not.
Why this library: docs/decisions/0017-patterns-by-re2.md
"""

from __future__ import annotations

from collections.abc import Collection
from functools import lru_cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import re2

_MAX_PATTERN_BYTES = 1 << 20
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
    import re2  # noqa: PLC0415 - its C++ library uses 3 MB of memory

    options = re2.Options()
    options.log_errors = False
    options.max_mem = _MAX_PATTERN_BYTES
    try:
        return re2.compile(pattern, options)
    except (re2.error, UnicodeEncodeError):  # JSON may contain a lone surrogate
        return None
