"""Filters and paging, shared by all lists of named objects."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from operator import attrgetter
from typing import Final

from manager.state.core.query import View
from manager.state.core.table_types import ID_BUCKET_CHARACTERS, T, Table
from skep.api.filters import Filters
from skep.api.paging import Page, PageRequest, select_page

get_id: Final = attrgetter("id")

# A bucket groups the ids that share a prefix. Above these sizes, iterate bucket by bucket instead
# of sorting all ids. The threshold is higher for an index lookup, because the iteration also
# visits objects that do not match the lookup.
_MAX_SORTED_ROWS: Final = 2000
_MAX_SORTED_INDEX_IDS: Final = 20_000


class NameFilters:
    """The common filters: `id` and `name` by prefix, `names` exactly, `label` by key[=value].

    Multiple values of a filter are ORed, except for labels, which are ANDed.
    """

    def __init__(self, filters: Filters, extra_filters: Collection[str] = ()) -> None:
        """Parse the filters.

        Errors:  InvalidFilter for a name that is neither common nor in `extra_filters`.
        """
        filters.check({"id", "name", "names", "label", *extra_filters})
        self._ids = filters.get("id", ())
        self._prefixes = filters.get("name", ())
        self._names = frozenset(filters.get("names", ()))
        self._labels = parse_label_filters(filters.get("label", ()))

    def matches(self, object_id: str, name: str, labels: Mapping[str, str]) -> bool:
        """Return whether an object matches."""
        return (
            has_prefix(object_id, self._ids)
            and has_prefix(name, self._prefixes)
            and (not self._names or name in self._names)
            and has_labels(labels, self._labels)
        )


def has_prefix(text: str, prefixes: tuple[str, ...]) -> bool:
    """Return whether `text` starts with any of the prefixes; True if there are none."""
    return not prefixes or text.startswith(prefixes)


def parse_label_filters(expressions: Iterable[str]) -> dict[str, str]:
    """Parse `key` and `key=value` filters into a map, in which "" matches any value."""
    return {
        key: value for key, _, value in (expression.partition("=") for expression in expressions)
    }


def has_labels(labels: Mapping[str, str], required: Mapping[str, str]) -> bool:
    """Return whether all required labels are present; an empty value matches any value."""
    return all(
        key in labels and (not value or labels[key] == value) for key, value in required.items()
    )


async def select_rows(
    view: View, table: Table[T], matches: Callable[[T], bool], request: PageRequest
) -> Page[T]:
    """Return a page of a table's matching objects."""
    return await select_page(iter_rows(view, table, request.after), matches, request, get_id)


def iter_rows(view: View, table: Table[T], after: str, **keys: str) -> Iterator[T]:
    """Return the objects whose ids follow `after`, in id order; `keys` are as in `Rows.by`."""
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
