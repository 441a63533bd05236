"""The garbage collector freezes the store's objects, however few allocations the changes make."""

from __future__ import annotations

import gc

import pytest

from manager.core.store.transaction import Transaction
from manager.startup import gc_tuning
from manager.store.replicated_store import ReplicatedStore
from tests.unit.manager.core.store.builders import NOW_NS, encode_entry, node


@pytest.mark.parametrize(("bulk_changes", "expected"), [(2, [3, 6]), (1, [1, 2, 3, 4, 5, 6])])
def test_survivors_are_frozen_after_many_changes_or_a_bulk_command(
    monkeypatch: pytest.MonkeyPatch, bulk_changes: int, expected: list[int]
) -> None:
    store, frozen_at = ReplicatedStore(lambda: NOW_NS), []
    monkeypatch.setattr(gc_tuning, "BULK_CHANGES", bulk_changes)
    monkeypatch.setattr(gc_tuning, "FREEZE_AFTER_CHANGES", 3)
    monkeypatch.setattr(gc, "freeze", lambda: frozen_at.append(index))

    def create_node(tx: Transaction) -> None:
        tx.nodes.create(node(f"n{tx.pending_version}", "host"))

    with gc_tuning.tuned_gc(store):
        for index in range(1, 7):
            store.apply(index, encode_entry(store.view().state, create_node))

    assert frozen_at == expected
