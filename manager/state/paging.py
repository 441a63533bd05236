"""Read a table in order of id from a cursor on, without sorting all of it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from operator import attrgetter
from typing import Final

from manager.state.core.query import View
from manager.state.core.tables import ID_BUCKET_CHARACTERS, T, Table
from skep.api.paging import Page, PageRequest, select_page

get_id: Final = attrgetter("id")

# More ids than these are found by a walk through the table's buckets. For an index, the walk also
# passes the objects outside it, so it pays off later.
_MAX_SORTED_ROWS: Final = 2000
_MAX_SORTED_INDEX_IDS: Final = 20_000


async def select_rows(
    view: View, table: Table[T], matches: Callable[[T], bool], request: PageRequest
) -> Page[T]:
    """Return a page of a table's matching objects."""
    return await select_page(iter_rows(view, table, request.after), matches, request, get_id)


def iter_rows(view: View, table: Table[T], after: str, **keys: str) -> Iterator[T]:
    """Return the objects whose ids follow `after`, by id; `keys` are as in `Rows.by`."""
    rows = view.rows(table)
    ids: Iterable[str]
    if not keys:
        is_small = len(rows) <= _MAX_SORTED_ROWS
        ids = sorted(map(get_id, rows.scan())) if is_small else _walk_buckets(view, table, after)
    elif len(indexed_ids := rows.list_ids(**keys)) <= _MAX_SORTED_INDEX_IDS:
        ids = sorted(indexed_ids)
    else:
        ids = _walk_buckets(view, table, after, indexed_ids)
    return (rows.require(id_) for id_ in ids if id_ > after)


def _walk_buckets(
    view: View, table: Table[T], after: str, among: Collection[str] | None = None
) -> Iterator[str]:
    """Yield ids in order, beginning with the bucket of `after`."""
    rows = view.rows(table)
    for bucket in view.list_keys(table, "bucket"):
        if bucket >= after[:ID_BUCKET_CHARACTERS]:
            ids = rows.list_ids(bucket=bucket)
            yield from sorted(ids if among is None else filter(among.__contains__, ids))
