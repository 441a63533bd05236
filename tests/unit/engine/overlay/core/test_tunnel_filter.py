"""The table of nodes that may send into VXLAN tunnels."""

from __future__ import annotations

from engine.overlay.core.tunnel_filter import TunnelFilter


def test_new_peer_adds_one_set_element_per_vni() -> None:
    tunnel_filter = TunnelFilter("t")
    tunnel_filter.update_network("n1", 4789, [4097, 4098], ["10.1.0.1"])

    text = tunnel_filter.update_network("n1", 4789, [4097, 4098], ["10.1.0.1", "fd00::2"])

    assert text.splitlines() == [
        "add element inet t senders6 { 4789 . 4097 . fd00::2, 4789 . 4098 . fd00::2 }"
    ]


def test_network_without_peers_is_guarded_and_accepts_no_sender() -> None:
    text = TunnelFilter("t").update_network("n1", 4789, [4097], [])

    assert text == "add element inet t tunnels { 4789 . 4097 }"


def test_vni_shared_by_two_networks_stays_with_the_second() -> None:
    """Managers may reuse a VNI before a node has removed the old network."""
    tunnel_filter = TunnelFilter("t")
    tunnel_filter.update_network("old", 4789, [4097], ["10.1.0.1", "10.1.0.2"])
    tunnel_filter.update_network("new", 4789, [4097], ["10.1.0.1"])

    assert (
        tunnel_filter.remove_network("old")
        == "delete element inet t senders4 { 4789 . 4097 . 10.1.0.2 }"
    )
    assert not tunnel_filter.is_empty
    assert "10.1.0.1" in tunnel_filter.rebuild()
    assert "10.1.0.2" not in tunnel_filter.rebuild()
    tunnel_filter.remove_network("new")
    assert tunnel_filter.is_empty
