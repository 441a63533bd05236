"""The pool of slots. A slot is a port and a set of backends that serve one route at a time.

Slots are preallocated in HAProxy's configuration, so that adding a route needs no reload.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from engine.gateway.core.route import ProxyRoute

FIRST_PORT: Final = 20000
INITIAL_POOL_SIZE: Final = 128
MAX_POOL_SIZE: Final = 8192
"""Keeps all ports below the kernel's ephemeral port range."""


class RouteSlot(Struct, frozen=True, kw_only=True):
    """A slot and its route, if it has one.

    serial:       a generation number. It changes when the slot is reassigned, so that a keep-alive
                  connection to the previous route never reaches the new route.
    key:          identifies the route that occupies the slot.
    certificates: the ids of the route's certificates that HAProxy has accepted.
    speaks_http1: the probe result by task id; False if the task speaks only HTTP/2.
    """

    number: int
    serial: int = 0
    key: str = ""
    route: ProxyRoute | None = None
    certificates: frozenset[str] = frozenset()
    speaks_http1: dict[str, bool] = {}

    @property
    def port(self) -> int:
        """Return the port on which the slot accepts connections."""
        return FIRST_PORT + self.number

    def with_route(self, route: ProxyRoute, certificates: frozenset[str]) -> RouteSlot:
        """Return a copy with an updated route, keeping the probe results that are still valid."""
        old_results = (
            self.speaks_http1 if self.route and self.route.http.port == route.http.port else {}
        )
        # Keep the results of removed tasks as a default until a current task has been probed.
        tasks = old_results.keys() & route.tasks.keys()
        results = {task: old_results[task] for task in tasks} or old_results
        route = _restore_passwords(route, self.route)
        return replace(self, route=route, certificates=certificates, speaks_http1=results)

    def with_probes(self, results: dict[str, bool]) -> RouteSlot:
        """Return a copy with these probe results added, and results of removed tasks dropped."""
        merged = self.speaks_http1 | results
        tasks = merged.keys() & self.route.tasks.keys() if self.route else ()
        return replace(self, speaks_http1={task: merged[task] for task in tasks})


def _restore_passwords(route: ProxyRoute, old: ProxyRoute | None) -> ProxyRoute:
    """Add the hashes to a route from the node's journal, which stores only their id."""
    passwords, known = route.http.options.passwords, old and old.http.options.passwords
    if passwords is None or passwords.hashes or not known or known.id != passwords.id:
        return route
    options = replace(route.http.options, passwords=known)
    return replace(route, http=replace(route.http, options=options))


class SlotPool:
    """Allocates slots to routes, least recently freed first."""

    def __init__(self, stored: Iterable[RouteSlot] = ()) -> None:
        slots = {slot.number: slot for slot in stored}
        self._slots: list[RouteSlot] = []
        self._by_key: dict[str, RouteSlot] = {}
        self._free: dict[int, None] = {}
        self._last_serial = 0
        while len(self._slots) <= max(slots, default=0):
            self._grow()
        for slot in sorted(slots.values(), key=lambda slot: slot.serial):
            self.put(slot)

    def __len__(self) -> int:
        return len(self._slots)

    def __iter__(self) -> Iterator[RouteSlot]:
        return iter(self._slots)

    def __getitem__(self, number: int) -> RouteSlot:
        return self._slots[number]

    def keys(self) -> set[str]:
        """Return the keys of all routes."""
        return set(self._by_key)

    def find(self, key: str) -> RouteSlot | None:
        """Return the slot that a route occupies, or None."""
        return self._by_key.get(key)

    def find_free(self, key: str) -> RouteSlot | None:
        """Return a free slot for a new route; None if the pool is full. Call `put` to store it."""
        if not self._free and len(self._slots) < MAX_POOL_SIZE:
            self._grow()
        if not self._free:
            return None
        return RouteSlot(number=next(iter(self._free)), serial=self._last_serial + 1, key=key)

    def with_new_serial(self, slot: RouteSlot) -> RouteSlot:
        """Return a copy that the slot's open connections do not reach. Call `put` to store it."""
        return replace(slot, serial=self._last_serial + 1)

    def without_route(self, slot: RouteSlot) -> RouteSlot:
        """Return a copy of the slot without its route. Call `put` to store it."""
        return RouteSlot(number=slot.number, serial=self._last_serial + 1)

    def put(self, slot: RouteSlot) -> None:
        """Store a slot, replacing the existing slot with the same number."""
        if (old := self._slots[slot.number]).route is not None:
            del self._by_key[old.key]
        self._slots[slot.number] = slot
        self._last_serial = max(self._last_serial, slot.serial)
        self._free.pop(slot.number, None)
        if slot.route is None:
            self._free[slot.number] = None
        else:
            self._by_key[slot.key] = slot

    def _grow(self) -> None:
        size = len(self._slots)
        for number in range(size, 2 * size or INITIAL_POOL_SIZE):
            self._slots.append(RouteSlot(number=number))
            self._free[number] = None
