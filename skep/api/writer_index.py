"""An index of writers by location, whose look-ups do not slow down with unrelated containers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import count, product
from typing import TypeAlias

from skep.api.writers import WriteAccess, WriteConflict, Writer, is_permitted

_Bucket: TypeAlias = tuple[str, bool]
"""A location, or `LOCATION/` for everything below it; and whether the accesses are guarded."""


class WriterIndex:
    """The writers that run on one node, or are about to."""

    def __init__(self, writers: Iterable[Writer] = ()) -> None:
        self._writers: dict[str, Writer] = {}
        self._buckets: dict[_Bucket, dict[str, list[WriteAccess]]] = {}
        self._reservations = count()
        for writer in writers:
            self.put(writer)

    def __iter__(self) -> Iterator[Writer]:
        return iter(self._writers.values())

    def put(self, writer: Writer) -> None:
        """Add a writer, or replace the writer with its id."""
        self._put(writer.id, writer)

    def discard(self, writer_id: str) -> None:
        """Remove a writer, if it is present."""
        writer = self._writers.pop(writer_id, None)
        accesses = writer.accesses if writer else ()
        for bucket in {bucket for access in accesses for bucket in _list_buckets(access)}:
            del self._buckets[bucket][writer_id]
            if not self._buckets[bucket]:
                del self._buckets[bucket]

    @contextmanager
    def admit(self, writer: Writer, *, ignores_guesses: bool = False) -> Iterator[None]:
        """Reserve a writer's data while it starts, so that only one of two racing starts passes.

        Call `put` before the block ends, if the start succeeds.
        Errors:  SecondWriter.
        """
        if conflict := self.find_conflict(writer, ignores_guesses=ignores_guesses):
            raise conflict.to_error()
        key = f"reservation {next(self._reservations)}"
        self._put(key, writer)
        try:
            yield
        finally:
            self.discard(key)

    def find_conflict(
        self, writer: Writer, *, ignores_guesses: bool = False
    ) -> WriteConflict | None:
        """Return a conflict that keeps a writer from starting, if there is one."""
        return next(self.iter_conflicts(writer, ignores_guesses=ignores_guesses), None)

    def iter_conflicts(
        self, writer: Writer, *, ignores_guesses: bool = False
    ) -> Iterator[WriteConflict]:
        """Yield all conflicts that keep a writer from starting."""
        # A tool may mount the parent of many tasks' folders, so skip their rules early.
        command = writer.command if writer.is_tool else None
        for access in writer.accesses:
            for rival, held in self._iter_overlapping(access, command):
                if rival.id != writer.id and not is_permitted(
                    writer, access, rival, held, ignores_guesses=ignores_guesses
                ):
                    yield WriteConflict(writer, access, rival, held)

    def _iter_overlapping(
        self, access: WriteAccess, command: tuple[str, ...] | None
    ) -> Iterator[tuple[Writer, WriteAccess]]:
        locations = access.location, f"{access.location}/", *_iter_parents(access.location)
        # Two accesses without a guard never conflict.
        for bucket in product(locations, (True, False) if access.is_guarded else (True,)):
            for key, accesses in self._buckets.get(bucket, {}).items():
                rival = self._writers[key]
                if command is None or rival.command == command:
                    yield from ((rival, held) for held in accesses)

    def _put(self, key: str, writer: Writer) -> None:
        self.discard(key)
        if writer.accesses:
            self._writers[key] = writer
        for access in writer.accesses:
            for bucket in _list_buckets(access):
                self._buckets.setdefault(bucket, {}).setdefault(key, []).append(access)


def _list_buckets(access: WriteAccess) -> list[_Bucket]:
    locations = access.location, *(f"{parent}/" for parent in _iter_parents(access.location))
    return [(location, access.is_guarded) for location in locations]


def _iter_parents(location: str) -> Iterator[str]:
    while location := location.rpartition("/")[0]:
        yield location
