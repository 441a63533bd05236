"""The garbage collector freezes the store's objects, however few allocations the changes make."""

from __future__ import annotations

import asyncio
import gc

import pytest

from manager.lifecycle import gc_tuning
from manager.state.core.transaction import Transaction
from manager.state.replicated_store import ReplicatedStore
from tests.fakes.clock import FakeClock
from tests.support.waiting import until
from tests.unit.manager.leader.terms import FakeTerms
from tests.unit.manager.state.core.builders import NOW_NS, encode_entry, node


def test_survivors_are_frozen_after_many_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    store, frozen_at = ReplicatedStore(lambda: NOW_NS), []
    monkeypatch.setattr(gc_tuning, "FREEZE_AFTER_CHANGES", 3)
    monkeypatch.setattr(gc, "freeze", lambda: frozen_at.append(index))

    def create_node(tx: Transaction) -> None:
        tx.nodes.create(node(f"n{tx.pending_version}", "host"))

    with gc_tuning.tuned_gc(store):
        for index in range(1, 7):
            store.apply(index, encode_entry(store.view().state, create_node))

    assert frozen_at == [3, 6]


async def test_only_a_follower_collects_the_garbage_of_its_term(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    terms, clock, collected_in = FakeTerms(), FakeClock(), []
    monkeypatch.setattr(gc, "unfreeze", lambda: collected_in.append(terms.term))
    monkeypatch.setattr(gc, "collect", lambda: 0)
    monkeypatch.setattr(gc, "freeze", lambda: None)
    running = asyncio.create_task(gc_tuning.collect_after_terms(terms, clock))

    for term, is_leader in ((1, True), (2, False), (3, True), (4, False)):
        terms.set_term(term, is_leader=is_leader)
        for _ in range(20):
            await asyncio.sleep(0)
        clock.advance(gc_tuning.COLLECT_DELAY_S * 0.6)
    clock.advance(gc_tuning.COLLECT_DELAY_S)
    await until(lambda: bool(collected_in))
    running.cancel()

    assert collected_in == [4]
