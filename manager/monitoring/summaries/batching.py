"""Filter, sort and render many objects without blocking the event loop."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from itertools import islice
from operator import itemgetter
from typing import Final, TypeVar

from manager.reporting.search import to_natural_key
from skep.api.types.monitoring.summaries import RowT, SummaryPage
from skep.process.time_slice import TimeSlice

T = TypeVar("T")

_BATCH_SIZE: Final = 500


async def iter_timed_batches(items: Iterable[T]) -> AsyncIterator[list[T]]:
    """Yield the items in batches. Unlike `iter_batches`, pause only when a time slice expires."""
    iterator, time_slice = iter(items), TimeSlice()
    while batch := list(islice(iterator, _BATCH_SIZE)):
        yield batch
        await time_slice.yield_if_over()


async def select_by_name(
    items: Iterable[T], matches: Callable[[T], bool], get_name: Callable[[T], str]
) -> list[T]:
    """Return the matching items in the natural order of their names. The sort is stable."""
    keyed: list[tuple[str, T]] = []
    async for batch in iter_timed_batches(items):
        keyed += [(to_natural_key(get_name(item)), item) for item in batch if matches(item)]
    keyed.sort(key=itemgetter(0))
    return [item for _, item in keyed]


async def render_page(
    items: Sequence[T], total: int, render: Callable[[T], RowT]
) -> SummaryPage[RowT]:
    """Return a page with a row for each item."""
    rows, time_slice = [], TimeSlice()
    for item in items:
        rows.append(render(item))
        await time_slice.yield_if_over()
    return SummaryPage(Items=rows, Total=total)
