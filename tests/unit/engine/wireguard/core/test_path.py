"""Races between a path's pings and the reads of the interface."""

from engine.wireguard.core.path import Path
from engine.wireguard.core.wg_format import PeerEntry
from skep.api.types.networking.wireguard import WireGuardPeer

PEER = WireGuardPeer(NodeID="peer", Address="251.0.0.2", PublicKey="key", Endpoints=("10.0.0.2:1",))


def start_search():
    path = Path(PEER, "", is_fast=True)
    path.advance(PeerEntry(), 0, {})
    return path, path.take_ping(0, 1)


def test_reply_that_is_newer_than_the_entry_waits_for_the_next_read():
    path, ping = start_search()
    path.on_reply(ping.sequence, 0)

    path.observe(PeerEntry("10.0.0.2:1"), 0.4)
    assert (path.advance(PeerEntry("10.0.0.2:1"), 0.4, {}), path.is_reachable) == (None, False)

    path.observe(PeerEntry("198.51.100.1:7", handshake_s=1), path.due_s)
    assert (path.is_reachable, path.last_endpoint) == (True, "198.51.100.1:7")


def test_reply_from_before_a_reset_proves_nothing():
    path, ping = start_search()
    path.advance(PeerEntry("10.0.0.2:1"), path.due_s, {})
    due_s = path.due_s

    path.on_reply(ping.sequence, 0)

    assert path.due_s == due_s


def test_attempts_outlast_a_handshake_on_a_long_path():
    path, ping = start_search()
    entry = PeerEntry("10.0.0.2:1", handshake_s=1)
    path.on_reply(ping.sequence, 0)
    path.observe(entry, 0)
    path.on_reply(path.take_ping(1, 1).sequence, 1.3)

    path.restart(2)
    path.advance(PeerEntry(), 2, {})

    assert path.due_s > 2 + 1.5 * 0.3
