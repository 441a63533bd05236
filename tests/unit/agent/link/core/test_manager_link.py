"""The weighted choice of the next manager to contact."""

from __future__ import annotations

from agent.link.core.manager_link import ManagerPeers

TWO = ManagerPeers().with_managers([("a", "10.0.0.1:1"), ("b", "10.0.0.2:1")])


def test_no_peers_gives_no_address() -> None:
    assert ManagerPeers().choose(0.5) is None


def test_failed_peer_is_chosen_rarely() -> None:
    peers = TWO.observe("10.0.0.1:1", succeeded=False).observe("10.0.0.2:1", succeeded=True)

    chosen = [peers.choose(step / 100) for step in range(100)]

    assert chosen.count("10.0.0.2:1") > 80
    assert "10.0.0.1:1" in chosen, "it may be back, so it is tried now and then"


def test_tried_peers_are_skipped_while_others_remain() -> None:
    assert {TWO.choose(step / 10, ["10.0.0.1:1"]) for step in range(10)} == {"10.0.0.2:1"}
    assert TWO.choose(0.1, ["10.0.0.1:1", "10.0.0.2:1"]) is not None


def test_update_keeps_weights_and_empty_update_is_ignored() -> None:
    """A node that forgot all managers could never reconnect."""
    peers = TWO.observe("10.0.0.1:1", succeeded=True)

    assert peers == peers.with_managers([])
    assert (
        peers.entries[0] in peers.with_managers([("a", "10.0.0.1:1"), ("c", "10.0.0.3:1")]).entries
    )
