"""Decide the interface's peers: their keys, their allowed addresses, and the usable relays.

A peer's next key has a second entry, without allowed addresses. A handshake on that entry proves
that the peer has begun to use the key, and the addresses then move to it.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from engine.wireguard.core.addresses import get_relay_slot, get_slot_address, get_slot_subnet
from engine.wireguard.core.path import Move, Path, PathState
from engine.wireguard.core.probes import Probe, ProbeKind
from engine.wireguard.core.wg_format import PeerChange, PeerEntry, RemovePeer, SetPeer
from skep.api.types.networking.wireguard import (
    WireGuardConfig,
    WireGuardPeer,
    WireGuardPeerStatus,
    WireGuardRoute,
)

_PINGS_PER_S: Final = 20
_MIN_PING_INTERVAL_S, _MAX_PING_INTERVAL_S = 1.5, 15.0
_RELAY_PING_INTERVAL_S: Final = 0.5
_READ_INTERVAL_S: Final = 10.0
_READ_INTERVAL_IN_ROTATION_S: Final = 1.0
# After a peer has announced its switch to the next key.
_READ_INTERVAL_IN_SWITCH_S, _SWITCH_TIMEOUT_S = 0.02, 2.0


class PeerTable:
    """The paths to all peers. Call `step` at `read_due_s`, and `take_pings` at `ping_due_s`.

    `last_endpoints` has the endpoints that worked before a restart, by node id.
    """

    def __init__(self, last_endpoints: Mapping[str, str]) -> None:
        self._saved_endpoints = dict(last_endpoints)
        self._config = WireGuardConfig(Address="")
        self._paths: dict[str, Path] = {}  # by address
        self._keys: dict[str, str] = {}  # the key in use, by address; missing before the first step
        self._relays: dict[int, int] = {}
        self._switch_deadlines_s: dict[str, float] = {}
        self._next_read_s = 0.0

    @property
    def read_due_s(self) -> float:
        """The time of the next step."""
        return min([self._next_read_s, *(path.due_s for path in self._paths.values())])

    @property
    def ping_due_s(self) -> float:
        """The time of the next ping."""
        return min((path.next_ping_s for path in self._paths.values()), default=math.inf)

    def configure(self, config: WireGuardConfig, peers: Sequence[WireGuardPeer]) -> None:
        """Take a configuration, with the valid ones of its peers."""
        old, self._paths = self._paths, {}
        for peer in peers:
            path = old.get(peer.Address)
            if path is None or path.peer.NodeID != peer.NodeID:
                last_endpoint = self._saved_endpoints.pop(peer.NodeID, "")
                path = Path(peer, last_endpoint, is_fast=config.Address < peer.Address)
                self._keys.pop(peer.Address, None)
            path.update(peer)
            self._paths[peer.Address] = path
        self._keys = {address: key for address, key in self._keys.items() if address in self._paths}
        self._config, self._next_read_s = config, 0.0

    def restart(self, now_s: float) -> None:
        """Reconnect to all peers, after the interface has lost its sessions."""
        for path in self._paths.values():
            path.restart(now_s)
        # The announcements of peers that switch keys at the same time are lost with the sessions.
        self._switch_deadlines_s = dict.fromkeys(self._paths, now_s + _SWITCH_TIMEOUT_S)

    def receive(self, probe: Probe, now_s: float) -> bool:
        """Record a ping or a reply from a peer; return whether work may be due earlier."""
        path = self._paths.get(probe.address)
        if path is None or probe.kind is ProbeKind.MTU:
            return False
        if probe.is_reply:
            if probe.kind is not ProbeKind.NEXT_KEY:
                path.on_reply(probe.sequence, now_s)
            return path.deadline_s <= now_s
        if probe.kind is ProbeKind.NEXT_KEY:
            self._switch_deadlines_s[probe.address] = now_s + _SWITCH_TIMEOUT_S
        else:
            path.on_new_path()
        self._next_read_s = now_s
        return True

    def take_pings(self, now_s: float) -> list[Probe]:
        """Return the pings that are due. A relay that carries traffic is checked more often."""
        paths = self._paths.values()
        interval_s = min(max(len(paths) / _PINGS_PER_S, _MIN_PING_INTERVAL_S), _MAX_PING_INTERVAL_S)
        used_slots = {path.relay_slot for path in paths if path.is_reachable} - {0}
        return [
            path.take_ping(
                now_s, _RELAY_PING_INTERVAL_S if path.peer.RelaySlot in used_slots else interval_s
            )
            for path in paths
            if path.next_ping_s <= now_s
        ]

    def list_key_notices(self) -> list[Probe]:
        """Return the pings that tell all peers that this node is about to use its next key."""
        return [Probe(address, ProbeKind.NEXT_KEY, 0) for address in self._paths]

    def step(
        self, entries: Mapping[str, PeerEntry], now_s: float, *, is_outdated: bool = False
    ) -> list[PeerChange]:
        """Take the interface's peers, by key, and return the changes to make.

        With `is_outdated`, the next step is due at once.
        """
        for address, path in self._paths.items():
            self._observe(address, path, entries, now_s)
        self._update_relays(entries, now_s)
        changes: list[PeerChange] = []
        wanted = set()
        for address, path in self._paths.items():
            key = self._keys[address]
            spare = "" if path.peer.NextPublicKey == key else path.peer.NextPublicKey
            relays = {s: port for s, port in self._relays.items() if s != path.peer.RelaySlot}
            move = path.advance(entries.get(key, PeerEntry()), now_s, relays)
            changes += self._list_changes(path, key, spare, move, entries)
            wanted |= {key, spare}
        self._next_read_s = now_s if is_outdated else now_s + self._choose_read_interval_s(now_s)
        return [*changes, *(RemovePeer(key) for key in entries if key not in wanted)]

    def map_next_keys(self) -> dict[str, frozenset[str]]:
        """Return the allowed addresses that each unused next key will get. Call it after `step`."""
        return {
            path.peer.NextPublicKey: self._list_allowed_ips(path)
            for address, path in self._paths.items()
            if path.peer.NextPublicKey not in ("", self._keys.get(address))
        }

    def list_statuses(self) -> tuple[WireGuardPeerStatus, ...]:
        """Return the status of each peer."""
        relay_ids = {path.peer.RelaySlot: path.peer.NodeID for path in self._paths.values()}
        return tuple(_build_status(path, relay_ids) for path in self._paths.values())

    def list_endpoints(self, route: WireGuardRoute) -> dict[str, str]:
        """Return the last endpoints of the peers that have this route, by address."""
        paths = self._paths.items()
        return {address: path.last_endpoint for address, path in paths if _get_route(path) is route}

    def list_last_endpoints(self) -> dict[str, str]:
        """Return the endpoints that worked last, by node id."""
        paths = self._paths.values()
        return {path.peer.NodeID: path.last_endpoint for path in paths if path.last_endpoint}

    def _observe(
        self, address: str, path: Path, entries: Mapping[str, PeerEntry], now_s: float
    ) -> None:
        peer, old_key = path.peer, self._keys.get(address)
        next_entry = entries.get(peer.NextPublicKey, PeerEntry())
        has_switched = next_entry.handshake_s or old_key == peer.NextPublicKey
        key = self._keys[address] = peer.NextPublicKey if has_switched else peer.PublicKey
        entry = entries.get(key, PeerEntry())
        if old_key is None and entry.handshake_s:
            path.adopt(entry, now_s)
        elif not entry.handshake_s and (path.state is not PathState.SEARCHING or key != old_key):
            path.restart(now_s)
        elif key != old_key:
            path.next_ping_s = now_s
        path.observe(entry, now_s)

    def _update_relays(self, entries: Mapping[str, PeerEntry], now_s: float) -> None:
        """Find the relays that answer directly, and hurry the peers behind those that changed."""
        relays = {
            path.peer.RelaySlot: self._config.Port
            for path in self._paths.values()
            if path.peer.RelaySlot and not path.relay_slot
            if path.is_reachable and path.state is not PathState.SEARCHING
        }
        for address, path in self._paths.items():
            slot = get_relay_slot(path.last_endpoint)
            if slot in self._relays and slot not in relays:
                path.check(entries.get(self._keys[address], PeerEntry()), now_s)
            elif slot in relays and slot not in self._relays and path.state is PathState.SEARCHING:
                path.restart(now_s)
        self._relays = relays

    def _list_changes(
        self, path: Path, key: str, spare: str, move: Move | None, entries: Mapping[str, PeerEntry]
    ) -> Iterator[PeerChange]:
        allowed_ips = self._list_allowed_ips(path)
        endpoint = move.endpoint if move else ""
        # Without an endpoint to try, an entry that has no session can only wait for the peer.
        if move and move.is_reset and (endpoint or entries.get(key, PeerEntry()).handshake_s):
            yield from (RemovePeer(key), SetPeer(key, endpoint, allowed_ips, keepalive=True))
            if spare:  # the peer may have switched while this node could not hear it
                yield from (RemovePeer(spare), SetPeer(spare, endpoint, keepalive=True))
            return
        if endpoint or key not in entries or entries[key].allowed_ips != allowed_ips:
            yield SetPeer(key, endpoint, allowed_ips, keepalive=True)
        if spare and spare not in entries:
            yield SetPeer(spare)

    def _list_allowed_ips(self, path: Path) -> frozenset[str]:
        """Return a peer's addresses. A relayed peer gets no nested packets, which could loop."""
        peer, own_slot = path.peer, self._config.RelaySlot
        allowed_ips = {f"{peer.Address}/32"}
        if not path.relay_slot:
            allowed_ips.add(f"{get_slot_address(peer.Address, own_slot)}/32")
            if peer.RelaySlot:
                allowed_ips.add(get_slot_subnet(peer.RelaySlot))
        return frozenset(allowed_ips)

    def _choose_read_interval_s(self, now_s: float) -> float:
        rotating = {
            address
            for address, path in self._paths.items()
            if path.peer.NextPublicKey not in ("", self._keys[address])
        }
        self._switch_deadlines_s = {
            address: deadline_s
            for address, deadline_s in self._switch_deadlines_s.items()
            if address in rotating and deadline_s > now_s
        }
        if self._switch_deadlines_s:
            return _READ_INTERVAL_IN_SWITCH_S
        return _READ_INTERVAL_IN_ROTATION_S if rotating else _READ_INTERVAL_S


def _get_route(path: Path) -> WireGuardRoute:
    if not path.is_reachable:
        return WireGuardRoute.UNREACHABLE
    return WireGuardRoute.RELAYED if get_relay_slot(path.last_endpoint) else WireGuardRoute.DIRECT


def _build_status(path: Path, relay_ids: Mapping[int, str]) -> WireGuardPeerStatus:
    route, slot = _get_route(path), get_relay_slot(path.last_endpoint)
    return WireGuardPeerStatus(
        NodeID=path.peer.NodeID,
        Route=route,
        Endpoint=path.last_endpoint if route is WireGuardRoute.DIRECT else "",
        RelayID=relay_ids.get(slot, "") if route is WireGuardRoute.RELAYED else "",
    )
