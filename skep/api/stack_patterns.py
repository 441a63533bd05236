"""Match stacks' names against patterns, such as `shop-pr-*`.

A pattern is a prefix and a final `*`, which stands for one or more lower-case letters, digits and
hyphens. It matches no `_`, so an object's name, such as `shop-pr-1_db`, shows where its stack's
name ends.
"""

from __future__ import annotations

import re
from typing import Final

from skep.api.errors import InvalidArgument

MAX_STACK_NAME_LENGTH: Final = 63
WILDCARD: Final = "*"

_PATTERN: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*\*")
_SUFFIX: Final = re.compile(r"[a-z0-9-]+")


def is_stack_pattern(entry: str) -> bool:
    """Return whether an entry is meant as a pattern, and not as a stack's name."""
    return WILDCARD in entry


def check_stack_pattern(pattern: str) -> None:
    """Validate a pattern. Errors: InvalidArgument."""
    if len(pattern) > MAX_STACK_NAME_LENGTH or not _PATTERN.fullmatch(pattern):
        raise InvalidArgument(
            f"invalid stack pattern {pattern[:80]!r}: write the start of a stack's name and one "
            "final *, as in shop-pr-*"
        )


def matches_stack(entry: str, stack: str) -> bool:
    """Return whether an entry, which is a name or a pattern, covers a stack or equals a pattern."""
    return entry == stack or (
        entry.endswith(WILDCARD)
        and len(stack) <= MAX_STACK_NAME_LENGTH
        and stack.startswith(entry[:-1])
        and _SUFFIX.fullmatch(stack, len(entry) - 1) is not None
    )
