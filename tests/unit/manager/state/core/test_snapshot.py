"""Store snapshots: round trips, chunk sizes, truncation, and golden files."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
import pytest

from manager.state.core.additions import KINDS
from manager.state.core.codec import FieldReader
from manager.state.core.errors import NewerSchema, UnreadableState
from manager.state.core.migrate import SCHEMA
from manager.state.core.snapshot import CHUNK_BYTES, CHUNK_OBJECTS, decode_snapshot, encode_snapshot
from manager.state.core.state import StoreState, empty_state
from manager.state.core.transaction import Transaction
from tests.unit.manager.state.core.builders import node, service, state_after, task
from tests.unit.manager.state.core.golden import GOLDEN_DIRECTORY, golden_state


def _state() -> StoreState:
    def create(tx: Transaction) -> None:
        web = tx.services.create(service("s1", "web", ("secret",)))
        for number in range(2 * CHUNK_OBJECTS + 5):
            tx.tasks.create(task(f"t{number:04}", web, number + 1))
        tx.nodes.create(node("n1", "host"))

    return state_after(create, index=12)


def test_snapshot_round_trips() -> None:
    state = _state()

    loaded = decode_snapshot(encode_snapshot(state), FieldReader())

    assert (loaded.version, loaded.sequence) == (12, 1)
    assert state == loaded


def test_chunks_may_be_cut_anywhere() -> None:
    state = _state()
    whole = b"".join(encode_snapshot(state))

    loaded = decode_snapshot(
        (whole[offset : offset + 999] for offset in range(0, len(whole), 999)), FieldReader()
    )

    assert state == loaded


def test_frames_are_small_and_objects_still_share_their_specs() -> None:
    frames = list(encode_snapshot(_state()))

    loaded = decode_snapshot(frames, FieldReader())

    assert max(len(frame) for frame in frames) < CHUNK_BYTES
    assert len(frames) >= 6
    assert len({id(stored.spec) for stored in loaded.tables["task"].objects.values()}) == 1


def test_tasks_of_many_services_do_not_repeat_their_specs_in_every_chunk() -> None:
    def create(tx: Transaction) -> None:
        for number in range(4 * CHUNK_OBJECTS):
            owner = service(f"s{number % 50}", "any", (f"secret{number % 50}",))
            tx.tasks.create(task(f"t{number:04}", owner))

    data = b"".join(encode_snapshot(state_after(create)))

    assert data.count(b"busybox") <= 50 + 3


def _cut(data: bytes) -> Iterator[bytes]:
    yield data[: len(data) // 2]
    yield data[: len(data) - 1]
    yield b""
    yield data + b"\0"
    yield data[4:]


def test_truncated_or_reordered_snapshot_is_rejected() -> None:
    frames = list(encode_snapshot(_state()))

    for damaged in (
        *_cut(b"".join(frames)),
        b"".join(frames[:-1]),
        b"".join(frames[1:]),
        b"".join([*frames[:2], *frames[3:]]),
        b"".join([*frames[:2], *frames[1:]]),
        b"".join([*frames, frames[-1]]),
        b"".join([*frames[:4], frames[3], *frames[5:]]),
    ):
        with pytest.raises(UnreadableState):
            decode_snapshot([damaged], FieldReader())


def test_snapshot_of_a_newer_schema_is_rejected() -> None:
    frame = msgspec.msgpack.encode([SCHEMA + 1, {"type": "head"}])

    with pytest.raises(NewerSchema, match=f"it has schema {SCHEMA + 1}"):
        decode_snapshot([len(frame).to_bytes(4, "big") + frame], FieldReader())


def test_empty_state_round_trips() -> None:
    assert empty_state() == decode_snapshot(encode_snapshot(empty_state()), FieldReader())


@pytest.mark.parametrize("schema", range(1, SCHEMA + 1))
def test_golden_snapshots_of_all_schemas_are_readable(schema: int) -> None:
    """An upgraded manager reads the snapshots of earlier versions."""
    data = (GOLDEN_DIRECTORY / f"schema-{schema}.dump").read_bytes()

    loaded = decode_snapshot([data], FieldReader())

    assert all(t.size() for kind, t in loaded.tables.items() if KINDS.get(kind, 1) <= schema)
    assert golden_state(schema) == loaded


def test_current_schema_matches_its_golden_snapshot() -> None:
    """A change of the encoding needs a new schema, and a way to read the older ones."""
    golden = (GOLDEN_DIRECTORY / f"schema-{SCHEMA}.dump").read_bytes()

    assert golden == b"".join(encode_snapshot(golden_state()))
