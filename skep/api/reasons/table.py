"""Read the reasons that a message states."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Final, TypeVar

ReasonT = TypeVar("ReasonT")

# Thousands of objects share a few messages.
_CACHED_MESSAGES: Final = 256


def create_parser(patterns: Mapping[ReasonT, str]) -> Callable[[str], frozenset[ReasonT]]:
    """Return a function that finds the reasons whose regular expressions occur in a message."""

    @lru_cache(maxsize=_CACHED_MESSAGES)
    def parse(message: str) -> frozenset[ReasonT]:
        return frozenset(key for key, pattern in patterns.items() if re.search(pattern, message))

    return parse
