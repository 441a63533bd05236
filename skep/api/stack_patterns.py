"""Match stacks' names against patterns, such as `shop-pr-*`.

A pattern is a prefix and a final `*`, which stands for one or more lower-case letters, digits and
hyphens. It matches no `_`, so an object's name, such as `shop-pr-1_db`, shows where its stack's
name ends. An *entry* is a name or a pattern.

A scope's patterns end with `-*`, so a lookup costs one probe for each hyphen of the name.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from typing import Final, TypeVar

from skep.api.errors import InvalidArgument

MAX_STACK_NAME_LENGTH: Final = 63
WILDCARD: Final = "*"
SCOPE_PATTERN_END: Final = "-*"

V = TypeVar("V")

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


def list_covering_entries(entry: str) -> list[str]:
    """Return the entries of scopes that would cover a stack or a whole pattern, narrowest first."""
    if "-" not in entry or len(entry) > MAX_STACK_NAME_LENGTH:
        return [entry]
    sample = f"{entry[:-1]}0" if entry.endswith(WILDCARD) else entry
    patterns = (
        sample[:end] + SCOPE_PATTERN_END
        for end in reversed(range(1, len(sample)))
        if sample[end] == "-" and _SUFFIX.fullmatch(sample, end + 1)
    )
    return [entry, *patterns]


def find_entry(entries: Container[str], stack: str) -> str:
    """Return the narrowest of scopes' entries that covers a stack; if none does, the stack."""
    if stack in entries:
        return stack
    return next((entry for entry in list_covering_entries(stack) if entry in entries), stack)


def covers_stack(entries: Container[str], stack: str) -> bool:
    """Return whether scopes' entries cover a stack, or all stacks of a pattern."""
    return find_entry(entries, stack) in entries


def expand_entries(
    entries: Collection[str], list_stacks: Callable[[], Iterable[str]]
) -> Collection[str]:
    """Return the stacks that scopes' entries cover. Only patterns need the existing stacks."""
    if not any(map(is_stack_pattern, entries)):
        return entries
    return [stack for stack in list_stacks() if covers_stack(entries, stack)]


class StackMap(Mapping[str, V]):
    """Values by scopes' entries. A lookup of a stack also finds the value of its pattern."""

    def __init__(self, by_entry: Mapping[str, V]) -> None:
        self._by_entry = by_entry

    def __getitem__(self, stack: str) -> V:
        return self._by_entry[find_entry(self._by_entry, stack)]

    def __iter__(self) -> Iterator[str]:
        return iter(self._by_entry)

    def __len__(self) -> int:
        return len(self._by_entry)
