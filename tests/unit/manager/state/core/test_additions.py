"""Mixed-version clusters: managers write only in a schema that all of them can read."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from manager.state.core import additions, command
from manager.state.core.additions import compute_required_schema
from manager.state.core.codec import FieldReader
from manager.state.core.entry import EntryBuilder, EntryLimits
from manager.state.core.errors import NeedsNewerManagers, NewerSchema
from manager.state.core.migrate import SCHEMA
from manager.state.core.snapshot import decode_snapshot, encode_snapshot
from manager.state.core.state import empty_state
from manager.state.core.tables import NODES, SERVICES
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from skep.api.errors import NotFound
from skep.api.types.nodes import NodeDescription, Platform
from tests.unit.manager.state.core.builders import (
    NOW_NS,
    apply_entry,
    encode_entry,
    node,
    service,
    state_after,
)

WEB = service("s1", "web")
NEXT = SCHEMA + 1


@pytest.fixture
def newer(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pretend that this version has one more schema, which adds `Service.is_removed`."""
    monkeypatch.setattr(command, "SCHEMA", NEXT)
    monkeypatch.setitem(additions.FIELDS, Service, {"is_removed": NEXT})


def schema_of(data: bytes) -> int:
    return msgspec.msgpack.decode(data)[0]


@pytest.mark.usefixtures("newer")
def test_newer_manager_writes_in_the_old_schema_until_it_is_raised() -> None:
    state = state_after(lambda tx: tx.services.create(WEB))

    data = encode_entry(state, lambda tx: tx.services.remove("s1"))

    assert schema_of(data) == 1
    assert decode_snapshot(encode_snapshot(state), FieldReader()).schema == 1


@pytest.mark.usefixtures("newer")
def test_after_the_raise_everything_is_written_in_the_new_schema() -> None:
    raised = state_after(lambda tx: tx.raise_schema(NEXT))

    data = encode_entry(raised, lambda tx: tx.services.create(replace(WEB, is_removed=True)))

    assert schema_of(data) == NEXT
    assert (
        decode_snapshot(encode_snapshot(apply_entry(raised, data, 2).state), FieldReader()).schema
        == NEXT
    )


@pytest.mark.usefixtures("newer")
def test_change_that_needs_a_newer_schema_is_rejected() -> None:
    with pytest.raises(NeedsNewerManagers, match="this service uses something"):
        state_after(lambda tx: tx.services.create(replace(WEB, is_removed=True)))


@pytest.mark.usefixtures("newer")
def test_stale_schema_raise_is_void() -> None:
    """A deposed leader's raise has no effect."""
    late = encode_entry(empty_state(), lambda tx: tx.raise_schema(NEXT))
    state = state_after(lambda tx: tx.services.create(WEB))

    assert apply_entry(state, late, 2).state.schema == 1


@pytest.mark.usefixtures("newer")
def test_a_raise_is_undone_with_its_change() -> None:
    builder = EntryBuilder(empty_state(), NOW_NS, EntryLimits(), FieldReader())

    def fail(tx: Transaction) -> None:
        tx.raise_schema(NEXT)
        tx.services.require("missing")

    with pytest.raises(NotFound):
        builder.run(fail)
    builder.run(lambda tx: tx.services.create(WEB))

    assert schema_of(builder.encode()) == 1


def test_older_manager_rejects_entries_of_a_newer_schema() -> None:
    data = encode_entry(empty_state(), lambda tx: tx.raise_schema(NEXT))

    with pytest.raises(NewerSchema, match="upgrade this manager"):
        apply_entry(empty_state(), data, 1)


def test_nested_added_fields_need_their_schema_only_when_set() -> None:
    """An older manager ignores a field that has its default value."""
    fields = {Platform: {"OS": 3}}
    linux = NodeDescription(Hostname="a", Platform=Platform(OS="linux"))

    assert (
        compute_required_schema(NODES, {"description": node("n1", "a").description}, fields=fields)
        == 1
    )
    assert compute_required_schema(NODES, {"description": linux}, fields=fields) == 3
    assert compute_required_schema(NODES, {"any": {"key": [linux]}}, fields=fields) == 3


def test_added_kind_needs_its_schema() -> None:
    assert compute_required_schema(SERVICES, {}, kinds={"service": 2}) == 2
