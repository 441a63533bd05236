"""The file descriptor budget of the userland proxy."""

from __future__ import annotations

from engine.adapters.forwarding.fd_budget import FdBudget


def test_connections_cannot_use_descriptors_reserved_for_listeners() -> None:
    budget = FdBudget(1064)

    assert budget.acquire(750)
    assert not budget.acquire(2)
    budget.release(2)
    assert budget.acquire(2)
