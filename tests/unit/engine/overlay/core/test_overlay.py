"""The neighbour and forwarding entries of peers."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from engine.networks.core.tunnels import VxlanTunnel
from engine.overlay.core.overlay import (
    KernelTables,
    OverlayPeer,
    PeerTable,
    TablesChange,
    default_mtu,
    diff_tables,
)

TUNNELS = (VxlanTunnel("10.0.7.0/24", 4097), VxlanTunnel("fd07::/64", 4098))
PEERS = st.builds(
    OverlayPeer,
    st.sampled_from([("10.0.7.2",), ("10.0.7.3", "fd07::3"), ("fd07::4",), ("192.0.2.1",), ()]),
    st.sampled_from(["02:42:00:00:00:01", "02:42:00:00:00:02"]),
    st.sampled_from(["198.51.100.1", "198.51.100.2"]),
)


def apply_change(tables: KernelTables, change: TablesChange) -> KernelTables:
    """Return tables after a change, as a kernel would do it."""
    neighbours, forwarding = dict(tables.neighbours), dict(tables.forwarding)
    for key in change.removed_neighbours:
        del neighbours[key]
    for key in change.removed_forwarding:
        del forwarding[key]
    return KernelTables({**neighbours, **change.neighbours}, {**forwarding, **change.forwarding})


@given(st.lists(st.dictionaries(st.sampled_from("abc"), st.none() | PEERS, max_size=3), max_size=8))
def test_incremental_changes_add_up_to_the_full_tables(
    steps: list[dict[str, OverlayPeer | None]],
) -> None:
    table = PeerTable(TUNNELS)
    kernel = KernelTables()

    for step in steps:
        kernel = apply_change(kernel, table.update(step))
        assert kernel == table.tables()

    kernel = apply_change(kernel, table.update(dict.fromkeys("abc")))
    assert kernel == KernelTables()


def test_peer_uses_the_tunnel_of_its_first_address() -> None:
    """That tunnel answers for its other addresses too."""
    table = PeerTable(TUNNELS)

    table.update({"a": OverlayPeer(("10.0.7.3", "fd07::3"), "02:42:00:00:00:01", "198.51.100.1")})

    mac = "02:42:00:00:00:01"
    assert table.tables() == KernelTables(
        neighbours={(4097, "10.0.7.3"): mac, (4097, "fd07::3"): mac},
        forwarding={(4097, mac): "198.51.100.1"},
    )


def test_reused_address_stays_when_its_old_owner_is_removed() -> None:
    """The new task may be announced before the old one is removed."""
    table = PeerTable(TUNNELS)
    mac = "02:42:0a:00:07:02"
    table.update({"old": OverlayPeer(("10.0.7.2",), mac, "198.51.100.1")})

    table.update({"new": OverlayPeer(("10.0.7.2",), mac, "198.51.100.2")})
    change = table.update({"old": None})

    assert not change
    assert table.tables().forwarding == {(4097, mac): "198.51.100.2"}


def test_difference_updates_changed_and_deletes_extra_entries() -> None:
    present = KernelTables(
        {(1, "10.0.7.2"): "a"}, {(1, "a"): "198.51.100.1", (1, "b"): "198.51.100.1"}
    )
    desired = KernelTables({(1, "10.0.7.2"): "a"}, {(1, "a"): "198.51.100.9"})

    assert diff_tables(present, desired) == TablesChange(
        forwarding={(1, "a"): "198.51.100.9"}, removed_forwarding=((1, "b"),)
    )


def test_default_mtu_leaves_room_for_all_headers() -> None:
    """No packet is fragmented. Encrypted payloads are multiples of four bytes, without padding."""
    assert default_mtu("198.51.100.1", is_encrypted=False) == 1450
    assert default_mtu("2001:db8::1", is_encrypted=False) == 1430
    assert default_mtu("198.51.100.1", is_encrypted=True) == 1416
    assert default_mtu("2001:db8::1", is_encrypted=True) == 1396
