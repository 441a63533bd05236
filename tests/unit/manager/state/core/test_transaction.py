"""Transactions: reading their own writes, conflicts, size limits and undo."""

from __future__ import annotations

from contextlib import suppress

import pytest
from msgspec.structs import replace

from manager.state.core.codec import FieldReader
from manager.state.core.command import decode_command
from manager.state.core.draft import StoreDraft
from manager.state.core.entry import EntryBuilder, EntryFull, EntryLimits
from manager.state.core.errors import ChangeTooLarge, UnreadableState
from manager.state.core.query import View
from manager.state.core.state import empty_state
from manager.state.core.transaction import Transaction
from skep.api.cluster_errors import NoSuchService, ServiceExists, StaleVersion
from tests.unit.manager.state.core.builders import NOW_NS, apply_entry, service, state_after, task

WEB = service("s1", "web", ("secret1",))


def _transaction(*existing: str) -> Transaction:
    state = state_after(*(lambda tx, i=i: tx.services.create(service(i, i)) for i in existing))
    return Transaction(StoreDraft(state), NOW_NS)


def test_writes_are_read_back_by_id_and_by_every_index() -> None:
    tx = Transaction(StoreDraft(empty_state()), NOW_NS)
    tx.services.create(WEB)

    tx.tasks.create(task("t1", WEB, slot=3, node_id="n1"))

    assert [s.id for s in tx.services.by(name="WEB")] == ["s1"]
    for keys in ({"service": "s1"}, {"node": "n1"}, {"slot": "s1.3"}):
        assert [t.id for t in tx.tasks.by(**keys)] == ["t1"]
    assert tx.tasks.by(service="s1", node="n2") == []


def test_savepoint_undoes_only_the_writes_of_a_block_that_raises() -> None:
    tx = _transaction("old")
    tx.services.create(service("before", "before"))
    with tx.savepoint():
        tx.services.remove("old")
    with suppress(ServiceExists), tx.savepoint():
        tx.services.remove("before")
        tx.services.create(service("first", "twin"))
        tx.services.create(service("second", "twin"))

    assert [item.id for item in tx.services] == ["before"]
    tx.undo()
    assert [item.id for item in tx.services] == ["old"]


def test_name_conflicts_are_case_insensitive() -> None:
    tx = _transaction("Web")

    with pytest.raises(ServiceExists, match="service web already exists"):
        tx.services.create(service("other", "web"))


def test_a_name_is_free_again_after_removal() -> None:
    tx = _transaction("web")

    tx.services.remove("web")
    tx.services.create(service("other", "WEB"))

    assert [s.id for s in tx.services.by(name="web")] == ["other"]


def test_stale_update_is_out_of_sequence() -> None:
    tx = _transaction("web")
    old = tx.services.require("web")
    tx.services.update(replace(old, is_removed=True))

    with pytest.raises(StaleVersion, match="update out of sequence"):
        tx.services.update(replace(old, spec_version=7))


def test_update_with_a_wrong_version_is_rejected() -> None:
    tx = _transaction("web")
    old = tx.services.require("web")

    with pytest.raises(StaleVersion):
        tx.services.update(old, version=old.meta.version_index + 5)


def test_missing_object_cannot_be_updated_or_removed() -> None:
    tx = _transaction()

    with pytest.raises(NoSuchService):
        tx.services.update(WEB)
    with pytest.raises(NoSuchService):
        tx.services.remove("s1")


def test_undo_puts_back_objects_and_indexes() -> None:
    tx = _transaction("a", "b")
    before = tx.services.require("a")

    tx.begin()
    tx.services.update(replace(before, spec=replace(before.spec, Name="c")))
    tx.services.remove("b")
    tx.services.create(service("d", "b"))
    tx.undo()

    assert before == tx.services.require("a")
    assert [s.id for s in tx.services.by(name="a")] == ["a"]
    assert [s.id for s in tx.services.by(name="b")] == ["b"]
    assert tx.services.by(name="c") == []


def test_a_failed_change_leaves_nothing_in_the_entry() -> None:
    def fail(tx: Transaction) -> None:
        tx.services.create(WEB)
        tx.services.remove("nowhere")

    builder = EntryBuilder(empty_state(), NOW_NS, EntryLimits(), FieldReader())

    with pytest.raises(NoSuchService):
        builder.run(fail)

    assert builder.is_empty
    builder.run(lambda tx: tx.services.create(service("other", "web")))


def test_change_larger_than_an_entry_is_rejected() -> None:
    builder = EntryBuilder(empty_state(), NOW_NS, EntryLimits(max_bytes=300), FieldReader())

    with pytest.raises(ChangeTooLarge, match="the limit for one change is 300"):
        builder.run(lambda tx: tx.services.create(service("s", "n" * 300)))

    assert builder.is_empty


def test_change_that_does_not_fit_raises_entry_full() -> None:
    builder = EntryBuilder(empty_state(), NOW_NS, EntryLimits(max_bytes=700), FieldReader())
    builder.run(lambda tx: tx.services.create(service("a", "x" * 200)))

    with pytest.raises(EntryFull):
        builder.run(lambda tx: tx.services.create(service("b", "y" * 400)))

    builder.run(lambda tx: tx.services.create(service("c", "z")))
    assert len(builder.encode()) < 700


def test_undecodable_value_fails_only_its_own_change() -> None:
    """If committed, it would stop every manager at every start."""
    builder = EntryBuilder(empty_state(), NOW_NS, EntryLimits(), FieldReader())

    with pytest.raises(UnreadableState, match=r"task.slot: Expected `int`, got `str`"):
        builder.run(lambda tx: tx.tasks.create(replace(task("t1", WEB), slot="one")))
    builder.run(lambda tx: tx.tasks.create(task("t1", WEB)))

    assert len(decode_command(builder.encode()).changes) == 1


def test_entry_is_adopted_only_with_the_expected_state_index_and_data() -> None:
    state = empty_state()
    builder = EntryBuilder(state, NOW_NS, EntryLimits(), FieldReader())
    builder.run(lambda tx: tx.services.create(WEB))
    data = builder.encode()

    assert builder.adopt(state, 2, data) is None
    assert builder.adopt(empty_state(), 1, data) is None
    assert builder.adopt(state, 1, data + b" ") is None
    assert apply_entry(state, data, 1) == builder.adopt(state, 1, data)


def test_recreated_object_is_equal_on_leader_and_followers() -> None:
    state = state_after(lambda tx: tx.services.create(WEB))
    builder = EntryBuilder(state, NOW_NS + 9, EntryLimits(), FieldReader())

    def recreate(tx: Transaction) -> None:
        tx.services.remove("s1")
        tx.services.create(service("s1", "other"))

    builder.run(recreate)
    data = builder.encode()

    assert apply_entry(state, data, 2) == builder.adopt(state, 2, data)


def test_a_view_does_not_change() -> None:
    state = state_after(lambda tx: tx.services.create(WEB))
    view = View(state)

    state_after(lambda tx: tx.services.remove("s1"), state=state, index=2)

    assert [s.id for s in view.services] == ["s1"]
    assert 1 == view.version == view.services.require("s1").meta.version_index
