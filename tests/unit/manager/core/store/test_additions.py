"""Managers of two versions side by side: what is written is what all of them read."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from api.errors import NotFound
from api.types.nodes import NodeDescription, Platform
from manager.core.objects.service import Service
from manager.core.store import additions, command
from manager.core.store.additions import schema_needed
from manager.core.store.codec import FieldReader
from manager.core.store.entry import EntryBuilder, EntryLimits
from manager.core.store.errors import NeedsNewerManagers, NewerSchema
from manager.core.store.migrate import SCHEMA
from manager.core.store.snapshot import decode_snapshot, encode_snapshot
from manager.core.store.state import empty_state
from manager.core.store.tables import NODES, SERVICES
from manager.core.store.transaction import Transaction
from tests.unit.manager.core.store.builders import NOW_NS, after, applied, entry, node, service

WEB = service("s1", "web")
NEXT = SCHEMA + 1


@pytest.fixture
def newer(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make this version one that reads the next schema: services can be marked as removed in it."""
    monkeypatch.setattr(command, "SCHEMA", NEXT)
    monkeypatch.setitem(additions.FIELDS, Service, {"is_removed": NEXT})


def schema_of(data: bytes) -> int:
    return msgspec.msgpack.decode(data)[0]


@pytest.mark.usefixtures("newer")
def test_a_newer_manager_writes_what_older_ones_read() -> None:
    state = after(lambda tx: tx.services.create(WEB))

    data = entry(state, lambda tx: tx.services.remove("s1"))

    assert 1 == schema_of(data)
    assert 1 == decode_snapshot(encode_snapshot(state), FieldReader()).schema


@pytest.mark.usefixtures("newer")
def test_after_the_raise_everything_is_written_in_the_new_schema() -> None:
    raised = after(lambda tx: tx.raise_schema(NEXT))

    data = entry(raised, lambda tx: tx.services.create(replace(WEB, is_removed=True)))

    assert NEXT == schema_of(data)
    assert (
        NEXT
        == decode_snapshot(encode_snapshot(applied(raised, data, 2).state), FieldReader()).schema
    )


@pytest.mark.usefixtures("newer")
def test_a_change_that_older_managers_could_not_read_is_refused_whole() -> None:
    with pytest.raises(NeedsNewerManagers, match="this service uses something"):
        after(lambda tx: tx.services.create(replace(WEB, is_removed=True)))


@pytest.mark.usefixtures("newer")
def test_a_raise_that_follows_another_change_is_void() -> None:
    """A deposed leader's raise counts for nobody."""
    late = entry(empty_state(), lambda tx: tx.raise_schema(NEXT))
    state = after(lambda tx: tx.services.create(WEB))

    assert 1 == applied(state, late, 2).state.schema


@pytest.mark.usefixtures("newer")
def test_a_raise_is_undone_with_its_change() -> None:
    builder = EntryBuilder(empty_state(), NOW_NS, EntryLimits(), FieldReader())

    def fail(tx: Transaction) -> None:
        tx.raise_schema(NEXT)
        tx.services.need("missing")

    with pytest.raises(NotFound):
        builder.run(fail)
    builder.run(lambda tx: tx.services.create(WEB))

    assert 1 == schema_of(builder.encode())


def test_an_older_manager_refuses_what_was_written_after_the_raise() -> None:
    data = entry(empty_state(), lambda tx: tx.raise_schema(NEXT))

    with pytest.raises(NewerSchema, match="upgrade this manager"):
        applied(empty_state(), data, 1)


def test_fields_deep_inside_of_an_object_count_when_they_are_set() -> None:
    """An older manager passes over a field at its default, so that one needs nothing."""
    fields = {Platform: {"OS": 3}}
    linux = NodeDescription(Hostname="a", Platform=Platform(OS="linux"))

    assert 1 == schema_needed(NODES, {"description": node("n1", "a").description}, fields=fields)
    assert 3 == schema_needed(NODES, {"description": linux}, fields=fields)
    assert 3 == schema_needed(NODES, {"any": {"key": [linux]}}, fields=fields)


def test_a_new_kind_of_objects_counts() -> None:
    assert 2 == schema_needed(SERVICES, {}, kinds={"service": 2})
