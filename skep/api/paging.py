"""Pagination of lists: parse a request's limit and cursor, and select the items of a page.

A list is sorted by id, and a cursor encodes the last id of a page. A cursor therefore needs no
server-side state and never expires, and each object that exists throughout the listing appears on
exactly one page.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from skep.api.errors import InvalidArgument
from skep.process.time_slice import TimeSlice

T = TypeVar("T")
OtherT = TypeVar("OtherT")

_MAX_CURSOR_LENGTH: Final = 256


class InvalidCursor(InvalidArgument):
    """The cursor is malformed, or belongs to another list."""

    def __init__(self, kind: str) -> None:
        super().__init__(
            f"invalid value for continue: it is not a cursor of the list of {kind}s; pass the "
            "header Skep-Continue of the previous page unchanged"
        )


@dataclass(frozen=True, slots=True)
class PageRequest:
    """A request for up to `limit` objects (0 for no limit) whose ids sort after `after`."""

    kind: str = ""
    limit: int = 0
    after: str = ""

    @property
    def is_whole_list(self) -> bool:
        """Whether the client requests an unpaginated list."""
        return not self.limit and not self.after


WHOLE_LIST: Final = PageRequest()


@dataclass(frozen=True, slots=True)
class Page(Generic[T]):
    """A page's items, which may be lazy, and the next page's cursor ("" on the last page)."""

    items: Iterable[T]
    cursor: str = ""

    def render(self, convert: Callable[[T], OtherT]) -> Page[OtherT]:
        """Return a page that converts each item as it is read."""
        return Page(map(convert, self.items), self.cursor)


def parse_page_request(kind: str, limit: int, cursor: str) -> PageRequest:
    """Parse the limit and cursor of a request to list `kind` objects. Errors: InvalidArgument."""
    if limit < 0:
        raise InvalidArgument(f"invalid value for limit: {limit} is negative")
    if not cursor:
        return PageRequest(kind, limit)
    try:
        text = base64.urlsafe_b64decode(f"{cursor[:_MAX_CURSOR_LENGTH]}==").decode()
    except ValueError as error:
        raise InvalidCursor(kind) from error
    after = text.removeprefix(f"{kind}(").removesuffix(")")
    if not after or _encode_cursor(kind, after) != cursor:
        raise InvalidCursor(kind)
    return PageRequest(kind, limit, after)


async def select_page(
    candidates: Iterable[T],
    matches: Callable[[T], bool],
    request: PageRequest,
    get_id: Callable[[T], str],
) -> Page[T]:
    """Return a page of matches. `candidates` must be in id order, starting past `request.after`."""
    time_slice = TimeSlice()
    items: list[T] = []
    for candidate in candidates:
        if matches(candidate):
            if request.limit and len(items) == request.limit:
                return Page(items, _encode_cursor(request.kind, get_id(items[-1])))
            items.append(candidate)
        await time_slice.yield_if_over()
    return Page(items)


def _encode_cursor(kind: str, last_id: str) -> str:
    # The closing parenthesis makes a truncated cursor detectable.
    return base64.urlsafe_b64encode(f"{kind}({last_id})".encode()).decode().rstrip("=")
