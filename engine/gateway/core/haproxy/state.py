"""The desired state of routes, a worker's loaded state, and the commands that reconcile them.

The state consists of HAProxy map entries and servers. They are derived from slots: a slot is the
port and the backends that serve one route (see `slots.py`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

from engine.gateway.core.haproxy.backends import (
    build_servers,
    choose_substitutes,
    list_slot_backends,
    parse_slot_number,
    parse_task_id,
)
from engine.gateway.core.haproxy.entries import (
    DEFAULT_CERTIFICATE_KEY,
    MAPS,
    ROUTES,
    EntryKey,
    build_entries,
)
from engine.gateway.core.haproxy.options.encoding import OPTIONS
from engine.gateway.core.haproxy.slots import RouteSlot

SHOW_STATE: Final = (*(f"show map {name}" for name in MAPS), "show servers state")
# A synchronization barrier: `del server` waits until no thread is running rules, even if the server
# does not exist.
BARRIER: Final = "del server requests/none"
_MAINTENANCE_FLAG: Final = 0x01
_SUBSTITUTE_S: Final = 120.0  # far longer than a small body or a login takes


@dataclass
class ChangeScope:
    """The map entries and backends to reconcile. Entries are listed in insertion order."""

    entries: dict[EntryKey, None] = field(default_factory=dict)
    backends: set[str] = field(default_factory=set)


class DesiredState:
    """The map entries, servers and certificates of all slots. Slots may share an entry key.

    substitutes: the backend whose servers stand in for those of an emptied one, by backend.
    certificates: the number of slots that use each certificate, by id.
    split_services: the number of slots that have a canary split, by service id.
    counted_services: the number of slots whose requests are always counted, by service id.
    """

    def __init__(self) -> None:
        self.servers: dict[str, dict[str, str]] = {}
        self.substitutes: dict[str, str] = {}
        self.certificates: Counter[str] = Counter()
        self.split_services: Counter[str] = Counter()
        self.counted_services: Counter[str] = Counter()
        self._entries: dict[EntryKey, dict[int, str]] = {}

    def replace(self, old: RouteSlot, new: RouteSlot, scope: ChangeScope) -> None:
        """Replace a slot's entries, servers and certificates, and record the changes in `scope`."""
        old_entries, new_entries = build_entries(old), build_entries(new)
        for key in old_entries:
            del self._entries[key][old.number]
            if not self._entries[key]:
                del self._entries[key]
        for key, value in new_entries.items():
            self._entries.setdefault(key, {})[new.number] = value
        servers = build_servers(new)
        self.servers |= servers
        self.substitutes |= choose_substitutes(new)
        scope.entries |= dict.fromkeys([*new_entries, *old_entries])
        scope.backends.update(servers)
        _update_counter(self.certificates, old.certificates, new.certificates)
        _update_counter(self.split_services, _list_split_services(old), _list_split_services(new))
        _update_counter(
            self.counted_services, _list_counted_services(old), _list_counted_services(new)
        )

    def value(self, key: EntryKey) -> str | None:
        """Return an entry's value. If slots conflict, the smallest value wins."""
        return min(self._entries.get(key, {}).values(), default=None)

    @property
    def default_certificate(self) -> str | None:
        """The id of the certificate for clients that send no server name, or an unknown one."""
        return self.value(EntryKey(ROUTES, DEFAULT_CERTIFICATE_KEY))

    def has_task(self, backend: str, server: str) -> bool:
        """Return whether a server's task is in any backend of the same slot."""
        backends = list_slot_backends(parse_slot_number(backend))
        names = (name for other in backends for name in self.servers.get(other, ()))
        return parse_task_id(server) in map(parse_task_id, names)

    def full_scope(self, loaded: LoadedState) -> ChangeScope:
        """Return a scope that covers all desired and all loaded entries and backends."""
        return ChangeScope(
            dict.fromkeys([*self._entries, *loaded.entries]), {*self.servers, *loaded.enabled}
        )


@dataclass
class LoadedState:
    """The map entries and servers that a worker has loaded.

    enabled: the names of the enabled servers, by backend.
    disabled: the time at which each disabled server was disabled, by backend and name.
    emptied_s: the time at which each backend with substitutes lost its own servers.
    """

    entries: dict[EntryKey, str] = field(default_factory=dict)
    enabled: dict[str, set[str]] = field(default_factory=dict)
    disabled: dict[tuple[str, str], float] = field(default_factory=dict)
    emptied_s: dict[str, float] = field(default_factory=dict)

    def reconcile(self, desired: DesiredState, scope: ChangeScope, now_s: float) -> list[str]:
        """Return the commands that apply the desired state, and record them as applied.

        The order ensures that no request reaches an empty backend: new servers are added first, and
        a backend's last server is disabled only after no map entry refers to the backend.
        """
        before_maps: list[str] = []
        after_maps: list[str] = []
        for backend in sorted(scope.backends):
            servers = self._choose_servers(desired, backend, now_s)
            before_maps += self._enable(backend, servers)
            (before_maps if servers else after_maps).extend(self._disable(backend, servers, now_s))
        map_commands = self._set_entries(desired, scope.entries)
        return [*before_maps, *map_commands, *([BARRIER, *after_maps] if after_maps else [])]

    def _choose_servers(self, desired: DesiredState, backend: str, now_s: float) -> dict[str, str]:
        """Return a backend's servers, or substitutes while requests may still wait for it."""
        servers = desired.servers.get(backend, {})
        if servers or not self.enabled.get(backend):
            self.emptied_s.pop(backend, None)
            return servers
        if now_s - self.emptied_s.setdefault(backend, now_s) > _SUBSTITUTE_S:
            return {}
        return desired.servers.get(desired.substitutes.get(backend, backend), {})

    def _enable(self, backend: str, servers: dict[str, str]) -> Iterator[str]:
        for name, settings in servers.items():
            if name not in self.enabled.setdefault(backend, set()):
                self.enabled[backend].add(name)
                if self.disabled.pop((backend, name), None) is None:
                    yield f"add server {backend}/{name} {settings}"
                yield f"enable health {backend}/{name}"
                yield f"enable server {backend}/{name}"
                # Reset the health counter, or one failed check would mark the server down.
                yield f"set server {backend}/{name} health up"

    def _disable(self, backend: str, servers: dict[str, str], now_s: float) -> Iterator[str]:
        for name in sorted(self.enabled.get(backend, set()).difference(servers)):
            self.enabled[backend].remove(name)
            self.disabled[backend, name] = now_s
            yield f"disable server {backend}/{name}"

    def _set_entries(self, desired: DesiredState, keys: Iterable[EntryKey]) -> list[str]:
        upserts, deletions = [], []
        barrier: list[str] = []
        for key in keys:
            old, new = self.entries.get(key), desired.value(key)
            if new is None and old is not None:
                del self.entries[key]
                deletions.append(f"del map {key.map} {key.key}")
                if key.map == OPTIONS:  # a request that has just read the old plan still needs them
                    barrier = [BARRIER]
            elif new is not None and new != old:
                self.entries[key] = new
                upserts.append(f"{'add' if old is None else 'set'} map {key.map} {key.key} {new}")
        return [*upserts, *barrier, *reversed(deletions)]


def parse_state(responses: list[str], now_s: float) -> LoadedState:
    """Return a worker's state from its responses to `SHOW_STATE`."""
    state = LoadedState()
    for name, response in zip(MAPS, responses, strict=False):
        for _, key, value in _parse_rows(response, 3):
            # Record a duplicate key as "", which is never desired, to force `set map` on it.
            is_first = EntryKey(name, key) not in state.entries
            state.entries[EntryKey(name, key)] = value if is_first else ""
    for _, backend, _, server, _, _, admin_state in _parse_rows(responses[-1], 7):
        if not backend[0].isdigit():  # only the backends of slots start with a number
            continue
        if int(admin_state) & _MAINTENANCE_FLAG:
            state.disabled[backend, server] = now_s
        else:
            state.enabled.setdefault(backend, set()).add(server)
    return state


def parse_connections(response: str) -> dict[tuple[str, str], int]:
    """Return the connections in use by backend and server, from `show servers conn`."""
    rows = (row for row in _parse_rows(response, 7) if row[0][0].isdigit())
    # The first column is `BACKEND/SERVER`, and the seventh is `used_cur`.
    return {row[0].partition("/")[::2]: int(row[6]) for row in rows}


def _parse_rows(response: str, columns: int) -> Iterator[list[str]]:
    for line in response.splitlines():
        if len(row := line.split()) >= columns and not line.startswith("#"):
            yield row[:columns]


def _list_split_services(slot: RouteSlot) -> list[str]:
    return [slot.route.service_id] if slot.route and slot.route.http.split else []


def _list_counted_services(slot: RouteSlot) -> list[str]:
    return [slot.route.service_id] if slot.route and slot.route.http.is_counted else []


def _update_counter(counter: Counter[str], removed: Iterable[str], added: Iterable[str]) -> None:
    counter.update(added)
    for name in removed:
        counter[name] -= 1
        if not counter[name]:
            del counter[name]
