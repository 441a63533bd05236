"""Descriptors of the forwarding process."""

from __future__ import annotations

from engine.adapters.forwarding.fd_budget import FdBudget


def test_a_crowd_leaves_descriptors_for_ports() -> None:
    """Connections are refused while the daemon can still hand over a port."""
    room = FdBudget(1064)

    assert room.take(750)
    assert not room.take(2)
    room.give_back(2)
    assert room.take(2)
