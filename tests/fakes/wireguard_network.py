"""A simulated network of WireGuard interfaces, each driven by a `PeerTable`.

The interfaces behave as the real ones in all that the table relies on: cryptokey routing, roaming,
sessions, and at most one handshake in 5 s. Packets take no time.
"""

from __future__ import annotations

import itertools
from dataclasses import dataclass

from engine.wireguard.core.addresses import get_relay_slot, get_slot_address, get_slot_subnet
from engine.wireguard.core.peers import PeerTable
from engine.wireguard.core.wg_format import PeerEntry, RemovePeer
from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPeer

_PORT = 51820
_HANDSHAKE_PAUSE_S = 5
_MAX_NESTING = 4


@dataclass
class Entry:
    """A peer of an interface. Both ends of a session have the same number; 0 is none."""

    endpoint: str = ""
    allowed_ips: frozenset[str] = frozenset()
    session: int = 0
    received_bytes: int = 0
    next_handshake_s: float = 0


class SimulatedNode:
    """A node. With a `router` it is behind NAT, together with the others that name that router."""

    def __init__(self, name, number, *, slot=0, router="", private=""):
        self.name, self.slot, self.router = name, slot, router
        self.address = f"251.0.0.{number}"
        self.endpoint = f"{private or f'203.0.113.{number}'}:{_PORT}"
        self.mapped_endpoint = f"198.51.100.1:{number}"
        self.key, self.next_key = f"{name}-key", ""
        self.entries: dict[str, Entry] = {}
        self.table = PeerTable({})
        self.is_on = self.has_daemon = self.answers_pings = True
        self.reads = self.writes = self.pings = 0

    def describe(self):
        return WireGuardPeer(
            NodeID=self.name,
            Address=self.address,
            PublicKey=self.key,
            NextPublicKey=self.next_key,
            Endpoints=(self.endpoint,),
            RelaySlot=self.slot,
        )

    def get_route(self, peer):
        """Return "direct", "unreachable", or the name of the relay."""
        status = next(s for s in self.table.list_statuses() if s.NodeID == peer.name)
        return status.RelayID or status.Route.value

    def find_entry(self, address):
        wanted = {f"{address}/32", get_slot_subnet(get_relay_slot(address))}
        return next((item for item in self.entries.items() if wanted & item[1].allowed_ips), None)


class SimulatedNetwork:
    """`cuts` has the (sender, receiver) pairs of names whose packets are lost."""

    def __init__(self, *nodes):
        self.nodes, self.cuts, self.now_s = nodes, set(), 0.0
        self._flows = set()
        self._sessions = itertools.count(1)
        self.configure()

    def configure(self, *nodes):
        """Give these nodes, or all, the current descriptions of the others."""
        for node in nodes or self.nodes:
            peers = tuple(other.describe() for other in self.nodes if other is not node)
            node.table.configure(WireGuardConfig(Address=node.address, RelaySlot=node.slot), peers)

    def cut(self, a, b):
        self.cuts |= {(a.name, b.name), (b.name, a.name)}

    def reboot(self, node):
        node.entries, node.table, node.is_on = {}, PeerTable({}), True
        self.configure(node)

    def commit_next_key(self, node):
        for probe in node.table.list_key_notices():
            self._ping(node, probe)
        node.key, node.next_key, node.entries = node.next_key, "", {}
        node.table.restart(self.now_s)

    def carries_traffic(self, a, b):
        return self._send(a, a.address, b.address) is b and self._send(b, b.address, a.address) is a

    def run(self, seconds, pair=None):
        """Advance the time, and return for how long a pair of nodes could not talk."""
        end_s, outage_s = self.now_s + seconds, 0.0
        while self.now_s < end_s:
            running = [node for node in self.nodes if node.is_on and node.has_daemon]
            for node in running:
                self._run_daemon(node)
            due_s = min(min(node.table.read_due_s, node.table.ping_due_s) for node in running)
            step_s = max(min(due_s, end_s) - self.now_s, 0.005)
            outage_s += step_s if pair and not self.carries_traffic(*pair) else 0
            self.now_s += step_s
        return outage_s

    def _run_daemon(self, node):
        if node.table.read_due_s <= self.now_s:
            entries = {
                key: PeerEntry(e.endpoint, e.allowed_ips, e.session, e.received_bytes)
                for key, e in node.entries.items()
            }
            changes = node.table.step(entries, self.now_s)
            node.reads, node.writes = node.reads + 1, node.writes + bool(changes)
            for change in changes:
                self._apply(node, change)
        for probe in node.table.take_pings(self.now_s):
            node.pings += 1
            self._ping(node, probe)

    def _apply(self, node, change):
        if isinstance(change, RemovePeer):
            node.entries.pop(change.key, None)
            return
        for other in node.entries.values():
            other.allowed_ips -= change.allowed_ips
        entry = node.entries.setdefault(change.key, Entry())
        entry.endpoint = change.endpoint or entry.endpoint
        entry.allowed_ips = change.allowed_ips or entry.allowed_ips
        if change.keepalive and not entry.session:
            self._shake_hands(node, change.key, 0)

    def _ping(self, node, probe):
        if (peer := self._send(node, node.address, probe.address)) is None:
            return
        if peer.has_daemon and probe.kind.name != "LIVENESS":
            peer.table.receive(probe._replace(address=node.address), self.now_s)
        if peer.answers_pings and self._send(peer, peer.address, node.address) is node:
            node.table.receive(probe._replace(is_reply=True), self.now_s)

    def _send(self, node, source, destination, depth=0):
        """Send an IP packet into the interface, and return the node that accepts it."""
        assert depth < _MAX_NESTING, "a packet loops between relays"
        if (found := node.find_entry(destination)) is None:
            return None
        key, entry = found
        if not entry.session and not self._shake_hands(node, key, depth):
            return None
        peer, seen = self._transmit(node, entry.endpoint, depth)
        remote = peer and peer.entries.get(node.key)
        if not remote or remote.session != entry.session:
            return None
        remote.endpoint, remote.received_bytes = seen, remote.received_bytes + 1
        if (peer.find_entry(source) or [None])[0] != node.key:
            return None
        if get_slot_address(destination, 0) == peer.address:
            return peer
        return self._send(peer, source, destination, depth)

    def _shake_hands(self, node, key, depth):
        entry = node.entries[key]
        if not entry.endpoint or self.now_s < entry.next_handshake_s:
            return False
        entry.next_handshake_s = self.now_s + _HANDSHAKE_PAUSE_S
        peer, seen = self._transmit(node, entry.endpoint, depth)
        if peer is None or peer.key != key or (remote := peer.entries.get(node.key)) is None:
            return False
        remote.endpoint, remote.received_bytes = seen, remote.received_bytes + 1
        if self._transmit(peer, seen, depth)[0] is not node:
            return False
        entry.session = remote.session = next(self._sessions)
        return True

    def _transmit(self, node, endpoint, depth):
        """Send a WireGuard packet; return its receiver, and the source endpoint that it sees."""
        if slot := get_relay_slot(endpoint):
            source = get_slot_address(node.address, slot)
            peer = self._send(node, source, endpoint.partition(":")[0], depth + 1)
            return peer, f"{source}:{_PORT}"
        for peer in self.nodes:
            is_local = peer.router == node.router
            if is_local or not peer.router:
                is_addressed = endpoint == peer.endpoint
            else:
                is_open = (peer.name, node.name) in self._flows
                is_addressed = is_open and endpoint == peer.mapped_endpoint
            if is_addressed and peer.is_on and (node.name, peer.name) not in self.cuts:
                self._flows.add((node.name, peer.name))
                return peer, node.endpoint if is_local or not node.router else node.mapped_endpoint
        return None, ""
