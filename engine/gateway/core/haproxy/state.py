"""The desired state of routes, a worker's loaded state, and the commands that reconcile them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

from engine.gateway.core.haproxy.backends import backends_of, servers_of, slot_number, task_of
from engine.gateway.core.haproxy.entries import MAPS, EntryKey, entries_of
from engine.gateway.core.haproxy.slots import Slot

SHOW_STATE: Final = (*(f"show map {name}" for name in MAPS), "show servers state")
# `del server` waits until no thread is running rules, even if there is no such server.
BARRIER: Final = "del server requests/none"
_MAINTENANCE: Final = 0x01


@dataclass
class ChangeScope:
    """The entries and backends that may differ. Entries are in the order in which to add them."""

    entries: dict[EntryKey, None] = field(default_factory=dict)
    backends: set[str] = field(default_factory=set)


class DesiredState:
    """The entries, servers and certificates of all slots. Several slots may want one entry."""

    def __init__(self) -> None:
        self.servers: dict[str, dict[str, str]] = {}
        self.certificates: Counter[str] = Counter()
        self.split_services: Counter[str] = Counter()
        self._entries: dict[EntryKey, dict[int, str]] = {}

    def replace(self, old: Slot, new: Slot, scope: ChangeScope) -> None:
        """Replace a slot's part of the state, and add that part to the scope."""
        old_entries, new_entries = entries_of(old), entries_of(new)
        for key in old_entries:
            del self._entries[key][old.number]
            if not self._entries[key]:
                del self._entries[key]
        for key, value in new_entries.items():
            self._entries.setdefault(key, {})[new.number] = value
        servers = servers_of(new)
        self.servers |= servers
        scope.entries |= dict.fromkeys([*new_entries, *old_entries])
        scope.backends.update(servers)
        _recount(self.certificates, old.certificates, new.certificates)
        _recount(self.split_services, _split_service(old), _split_service(new))

    def value(self, key: EntryKey) -> str | None:
        """Return an entry's value: if several slots differ, the first in sort order."""
        return min(self._entries.get(key, {}).values(), default=None)

    def has_task(self, backend: str, server: str) -> bool:
        """Return whether a server's task is in any backend of the same slot."""
        backends = backends_of(slot_number(backend))
        names = (name for other in backends for name in self.servers.get(other, ()))
        return task_of(server) in map(task_of, names)

    def whole_scope(self, loaded: LoadedState) -> ChangeScope:
        """Return the scope of everything that is desired or loaded."""
        return ChangeScope(
            dict.fromkeys([*self._entries, *loaded.entries]), {*self.servers, *loaded.enabled}
        )


@dataclass
class LoadedState:
    """The entries and servers of one worker.

    enabled: the names of the servers that take requests, by backend.
    retired: since when each other server has been disabled, by backend and name.
    """

    entries: dict[EntryKey, str] = field(default_factory=dict)
    enabled: dict[str, set[str]] = field(default_factory=dict)
    retired: dict[tuple[str, str], float] = field(default_factory=dict)

    def advance(self, desired: DesiredState, scope: ChangeScope, now_s: float) -> list[str]:
        """Return the commands that reach the desired state, and assume that they succeed.

        No request meets an empty backend: new servers come first, and a backend loses its last
        server only after the entries have stopped leading to it.
        """
        first: list[str] = []
        last: list[str] = []
        for backend in sorted(scope.backends):
            servers = desired.servers.get(backend, {})
            first += self._enable(backend, servers)
            (first if servers else last).extend(self._disable(backend, servers, now_s))
        entries = self._set_entries(desired, scope.entries)
        return [*first, *entries, *([BARRIER, *last] if last else [])]

    def _enable(self, backend: str, servers: dict[str, str]) -> Iterator[str]:
        for name, settings in servers.items():
            if name not in self.enabled.setdefault(backend, set()):
                self.enabled[backend].add(name)
                if self.retired.pop((backend, name), None) is None:
                    yield f"add server {backend}/{name} {settings}"
                yield f"enable health {backend}/{name}"
                yield f"enable server {backend}/{name}"
                # Otherwise one failed check would be enough to take the server out.
                yield f"set server {backend}/{name} health up"

    def _disable(self, backend: str, servers: dict[str, str], now_s: float) -> Iterator[str]:
        for name in sorted(self.enabled.get(backend, set()).difference(servers)):
            self.enabled[backend].remove(name)
            self.retired[backend, name] = now_s
            yield f"disable server {backend}/{name}"

    def _set_entries(self, desired: DesiredState, keys: Iterable[EntryKey]) -> list[str]:
        puts, deletions = [], []
        for key in keys:
            old, new = self.entries.get(key), desired.value(key)
            if new is None and old is not None:
                del self.entries[key]
                deletions.append(f"del map {key.map} {key.key}")
            elif new is not None and new != old:
                self.entries[key] = new
                puts.append(f"{'add' if old is None else 'set'} map {key.map} {key.key} {new}")
        return [*puts, *reversed(deletions)]


def parse_state(responses: list[str], now_s: float) -> LoadedState:
    """Return a worker's state from its responses to `SHOW_STATE`."""
    state = LoadedState()
    for name, response in zip(MAPS, responses, strict=False):
        for _, key, value in _rows(response, 3):
            # A key with two values gets one that is never desired, so that both are set again.
            is_first = EntryKey(name, key) not in state.entries
            state.entries[EntryKey(name, key)] = value if is_first else ""
    for _, backend, _, server, _, _, admin_state in _rows(responses[-1], 7):
        if not backend[0].isdigit():
            continue
        if int(admin_state) & _MAINTENANCE:
            state.retired[backend, server] = now_s
        else:
            state.enabled.setdefault(backend, set()).add(server)
    return state


def parse_connections(response: str) -> dict[tuple[str, str], int]:
    """Return the connections in use by backend and server, from `show servers conn`."""
    rows = (row for row in _rows(response, 7) if row[0][0].isdigit())
    return {row[0].partition("/")[::2]: int(row[6]) for row in rows}


def _rows(response: str, columns: int) -> Iterator[list[str]]:
    for line in response.splitlines():
        if len(row := line.split()) >= columns and not line.startswith("#"):
            yield row[:columns]


def _split_service(slot: Slot) -> list[str]:
    return [slot.route.service_id] if slot.route and slot.route.http.split else []


def _recount(counter: Counter[str], removed: Iterable[str], added: Iterable[str]) -> None:
    counter.update(added)
    for name in removed:
        counter[name] -= 1
        if not counter[name]:
            del counter[name]
