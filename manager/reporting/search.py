"""Searching, sorting and pagination, shared by all summary lists."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Final, TypeVar

from msgspec import Struct

from manager.state.queries.images import get_image
from skep.api.errors import InvalidArgument
from skep.api.types.tasks import TaskSpec

T = TypeVar("T")

DEFAULT_LIMIT: Final = 50
MAX_LIMIT: Final = 500

_NUMBER: Final = re.compile(r"0*([0-9]+)")


class SummaryQuery(Struct, frozen=True, kw_only=True):
    """A request for one page; `search` is case-folded. Errors: InvalidArgument."""

    search: str = ""
    ref: str = ""
    offset: int = 0
    limit: int = DEFAULT_LIMIT

    def __post_init__(self) -> None:
        """Check the values."""
        if self.offset < 0:
            raise InvalidArgument("offset must not be negative")
        if not 1 <= self.limit <= MAX_LIMIT:
            raise InvalidArgument(f"limit must be 1 to {MAX_LIMIT}: use offset for further pages")

    def matches(self, *texts: str) -> bool:
        """Return whether any of the given fields contains the search term."""
        return not self.search or self.search in join_searchable(*texts)

    def select_page(self, items: Sequence[T]) -> Sequence[T]:
        """Return the requested page of sorted items."""
        return items[self.offset : self.offset + self.limit]


def join_searchable(*texts: str) -> str:
    """Return the text that a search is matched against."""
    return "\n".join(texts).casefold()


@lru_cache(maxsize=32_768)
def to_natural_key(name: str) -> str:
    """Return a sort key that ignores case and compares numbers by value: node2 < node10."""
    return _NUMBER.sub(lambda number: f"{len(number[1]):03}{number[1]}", name.casefold())


def get_image_name(spec: TaskSpec) -> str:
    """Return the image without its digest, which would match most short search terms."""
    return get_image(spec).partition("@")[0]
