"""Format missing and unexpected entries for `skep network doctor`."""

from __future__ import annotations

from collections.abc import Set as AbstractSet
from typing import TypeVar

T = TypeVar("T", int, str)


def format_differences(
    desired: AbstractSet[T], actual: AbstractSet[T], prefix: str = ""
) -> list[str]:
    """Return sorted lines for entries in only one of the sets, missing ones first."""
    return [f"{prefix}{entry} is missing" for entry in sorted(desired - actual)] + [
        f"{prefix}{entry} is unexpected" for entry in sorted(actual - desired)
    ]
