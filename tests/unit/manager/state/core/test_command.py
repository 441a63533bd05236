"""Commands: compact encoding, deterministic application, and rejection of unknown content."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from manager.state.core.apply import apply
from manager.state.core.codec import FieldReader
from manager.state.core.command import Action, decode_command
from manager.state.core.entry import EntryBuilder, EntryLimits
from manager.state.core.errors import NewerSchema, UnreadableState
from manager.state.core.migrate import SCHEMA, migrate_fields
from manager.state.core.query import View
from manager.state.core.state import empty_state
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Revision
from skep.api.types.tasks import TaskState, TaskStatus
from tests.unit.manager.state.core.builders import (
    NOW_NS,
    apply_entry,
    encode_entry,
    service,
    state_after,
    task,
)

WEB = service("s1", "web")


def test_objects_are_stamped_with_the_index_and_the_time_of_their_command() -> None:
    created = state_after(lambda tx: tx.services.create(WEB), index=7)

    changed = apply_entry(
        created,
        encode_entry(
            created, lambda tx: tx.services.update(tx.services.require("s1")), now_ns=NOW_NS + 5
        ),
        9,
    ).state

    meta = changed.tables["service"].objects["s1"].meta
    assert (meta.version_index, meta.created_ns, meta.updated_ns) == (9, NOW_NS, NOW_NS + 5)


def test_update_carries_only_changed_fields() -> None:
    state = state_after(lambda tx: tx.tasks.create(task("t1", WEB)))

    data = encode_entry(
        state,
        lambda tx: tx.tasks.update(
            replace(tx.tasks.require("t1"), desired_state=TaskState.RUNNING)
        ),
    )

    (change,) = decode_command(data).changes
    assert set(change.own) == {"desired_state"}
    assert not change.shared_positions
    assert len(data) < 100


def test_renamed_field_is_written_and_read_under_its_stored_name() -> None:
    crashing = replace(task("t1", WEB), consecutive_early_exits=4)
    data = encode_entry(empty_state(), lambda tx: tx.tasks.create(crashing))

    (change,) = decode_command(data).changes
    state = apply(empty_state(), decode_command(data), 1, FieldReader()).state

    assert "quick_ends" in change.own
    assert state.tables["task"].objects["t1"].consecutive_early_exits == 4


def test_equal_specs_are_written_once_and_kept_once() -> None:
    def create(tx: Transaction) -> None:
        for number in range(50):
            tx.tasks.create(task(f"t{number}", service("s1", "web"), slot=number + 1))

    data = encode_entry(empty_state(), create)

    tasks = apply_entry(empty_state(), data, 1).state.tables["task"].objects
    assert data.count(b"busybox") == 1
    assert len({id(stored.spec) for stored in tasks.values()}) == 1


def test_tasks_of_one_command_share_their_metadata_and_equal_statuses() -> None:
    state = state_after(
        *(
            lambda tx, i=i: tx.tasks.create(replace(task(i, WEB), status=TaskStatus(Message="a")))
            for i in "abc"
        )
    )

    assert len({(id(t.meta), id(t.status)) for t in state.tables["task"].all()}) == 1


def test_a_spec_and_its_copy_in_a_revision_are_one_object() -> None:
    state = state_after(
        lambda tx: tx.services.create(WEB),
        lambda tx: tx.revisions.create(Revision(id="r1", spec=WEB.spec)),
        state=state_after(lambda tx: tx.raise_schema(SCHEMA)),
        index=2,
    )

    assert state.tables["service"].objects["s1"].spec is state.tables["revision"].objects["r1"].spec


def test_command_based_on_a_stale_state_is_void() -> None:
    """A leader that was deposed without knowing it cannot undo its successor's changes."""
    state = state_after(lambda tx: tx.services.create(WEB))
    late = encode_entry(state, lambda tx: tx.services.remove("s1"))
    newer = state_after(lambda tx: tx.tasks.create(task("t1", WEB)), state=state, index=2)

    result = apply_entry(newer, late, 3)

    assert result.is_void
    assert newer is result.state
    assert result.events == ()


def test_several_changes_of_an_object_are_one_event() -> None:
    state = state_after(lambda tx: tx.services.create(WEB))
    data = encode_entry(
        state,
        lambda tx: tx.services.update(replace(tx.services.require("s1"), spec_version=1)),
        lambda tx: tx.services.update(replace(tx.services.require("s1"), spec_version=2)),
        lambda tx: tx.tasks.create(task("t1", WEB)),
        lambda tx: tx.tasks.remove("t1"),
    )

    (event,) = apply_entry(state, data, 2).events

    assert (
        event.action,
        event.old.spec_version,
        event.object.spec_version,
    ) == (Action.UPDATE, 0, 2)


def test_a_newer_schema_is_refused_by_name() -> None:
    data = msgspec.msgpack.encode([SCHEMA + 1, {"anything": "else"}])

    with pytest.raises(NewerSchema, match="upgrade this manager"):
        decode_command(data)


@pytest.mark.parametrize("data", [b"", b"\xc1", msgspec.msgpack.encode([SCHEMA, "no command"])])
def test_garbage_is_refused(data: bytes) -> None:
    with pytest.raises(UnreadableState):
        decode_command(data)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ([1, "plugin", "x", {}, {}], "unknown kind of objects 'plugin'"),
        ([1, "task", "x", {"colour": 1}, {}], "task has no field 'colour'"),
        ([1, "task", "x", {"slot": "one"}, {}], "task.slot: Expected `int`"),
        ([1, "task", "x", {}, {"spec": 4}], "no shared value 4"),
        ([2, "task", "x", {"slot": 1}, {}], "update of task x does not fit the state"),
        ([4, "task", "x", {}, {}], "copy of task x does not fit the state"),
        ([3, "task", "x", {}, {}], "remove of task x does not fit the state"),
    ],
)
def test_unknown_kinds_fields_and_values_are_rejected(change: list[object], message: str) -> None:
    data = msgspec.msgpack.encode([SCHEMA, [1, NOW_NS, [], [change]]])

    with pytest.raises(UnreadableState, match=message):
        apply(empty_state(), decode_command(data), 1, FieldReader())


def test_migration_applies_every_step_in_order() -> None:
    steps = {
        1: lambda _, fields: {"b": fields["a"]},
        3: lambda kind, fields: {**fields, "kind": kind},
    }

    migrated = migrate_fields(
        1, "task", {"a": msgspec.Raw(msgspec.msgpack.encode(5))}, steps=steps, target=4
    )

    assert {name: msgspec.msgpack.decode(raw) for name, raw in migrated.items()} == {
        "b": 5,
        "kind": "task",
    }


def test_new_tasks_of_a_service_are_copies_of_the_preceding_one() -> None:
    other = service("s2", "db")
    tasks = [
        replace(task("t1", WEB, slot=1), attempt=2),
        task("t2", WEB, slot=2),
        task("t3", other, slot=1),
    ]
    state = state_after(lambda tx: tx.raise_schema(SCHEMA))

    data = encode_entry(state, *(lambda tx, new=new: tx.tasks.create(new) for new in tasks))

    first, second, third = decode_command(data).changes
    assert (first.action, second.action, third.action) == (
        Action.CREATE,
        Action.COPY,
        Action.CREATE,
    )
    assert (set(second.own), second.shared_positions) == ({"slot", "attempt"}, {})
    events = apply_entry(state, data, 2).events
    assert [replace(event.object, meta=tasks[0].meta) for event in events] == tasks
    assert {event.action for event in events} == {Action.CREATE}


def test_older_schema_has_no_copies() -> None:
    data = encode_entry(
        empty_state(), *(lambda tx, i=i: tx.tasks.create(task(i, WEB)) for i in "ab")
    )

    assert {change.action for change in decode_command(data).changes} == {Action.CREATE}


def test_task_after_a_failed_change_is_no_copy_of_that_changes_task() -> None:
    state = state_after(lambda tx: tx.raise_schema(SCHEMA))
    builder = EntryBuilder(state, NOW_NS, EntryLimits(), FieldReader())
    invalid = replace(task("t2", WEB, slot=2), attempt="two")

    builder.run(lambda tx: tx.tasks.create(task("t1", WEB, slot=1)))
    with pytest.raises(UnreadableState):
        builder.run(lambda tx: tx.tasks.create(invalid))
    builder.run(lambda tx: tx.tasks.create(task("t3", WEB, slot=2)))

    tasks = View(apply_entry(state, builder.encode(), 2).state).tasks
    assert [(stored.id, stored.slot) for stored in tasks] == [("t1", 1), ("t3", 2)]


def test_command_based_on_a_command_that_was_lost_is_void() -> None:
    """A leader builds on its uncommitted commands, which a successor may have overwritten."""
    state = state_after(lambda tx: tx.services.create(WEB))
    lost = state_after(lambda tx: tx.tasks.create(task("t1", WEB)), state=state, index=2)
    orphan = encode_entry(lost, lambda tx: tx.tasks.create(task("t2", WEB)))

    result = apply_entry(state, orphan, 3)

    assert (result.is_void, result.events) == (True, ())
    assert result.state is state
