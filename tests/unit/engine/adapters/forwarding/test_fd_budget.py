"""Descriptors of the forwarding process."""

from __future__ import annotations

from engine.adapters.forwarding.fd_budget import FdBudget


def test_a_crowd_leaves_descriptors_for_ports() -> None:
    """Connections are refused while the daemon can still hand over a port."""
    budget = FdBudget(1064)

    assert budget.acquire(750)
    assert not budget.acquire(2)
    budget.release(2)
    assert budget.acquire(2)
