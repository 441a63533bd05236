"""Apply commands to the state, with the same result on every manager."""

from __future__ import annotations

from typing import Any, TypeAlias

from msgspec import Struct

from manager.core.objects.meta import Meta, StoredObject
from manager.core.store.codec import FieldCodec, FieldReader, get_codec
from manager.core.store.command import Action, Command, ObjectChange
from manager.core.store.draft import StoreDraft, TableDraft
from manager.core.store.errors import UnreadableState
from manager.core.store.state import StoreState


class StoreEvent(Struct, frozen=True, kw_only=True, gc=False):
    """A change of one object by one command.

    `object` is the new state, or the last one after a removal; `old` is None after a creation.
    """

    kind: str
    action: Action
    object: Any
    old: Any
    version: int
    time_ns: int = 0


class ApplyResult(Struct, frozen=True):
    """The state after a command, with one event per object. A void command changes nothing."""

    state: StoreState
    events: tuple[StoreEvent, ...]
    is_void: bool = False


def apply(state: StoreState, command: Command, index: int, reader: FieldReader) -> ApplyResult:
    """Apply a command at this index of the log.

    A command whose sequence number does not follow the state's was computed from a stale state. It
    is *void*, and changes nothing.
    Errors:  UnreadableState; the manager must then stop.
    """
    if command.sequence != state.sequence + 1:
        return ApplyResult(state, (), is_void=True)
    draft = StoreDraft(state)
    draft.schema = max(state.schema, command.schema)
    old_objects: OldObjects = {}
    for change in command.changes:
        codec = get_codec(change.kind)
        table = draft.table(codec.table)
        old = _apply_change(table, codec, change, command, index, reader)
        old_objects.setdefault((change.kind, change.id), old)
    return freeze(draft, old_objects, index, command.time_ns)


OldObjects: TypeAlias = dict[tuple[str, str], StoredObject | None]
"""Previous values of changed objects, by kind and id."""


def freeze(draft: StoreDraft, old_objects: OldObjects, index: int, time_ns: int) -> ApplyResult:
    """Return the draft as a state at `index`, and an event for each changed object."""
    events = tuple(
        event
        for (kind, object_id), old in old_objects.items()
        if (
            event := _build_event(
                kind, old, draft.table(get_codec(kind).table).get(object_id), index, time_ns
            )
        )
    )
    sequence = draft.base.sequence + 1
    return ApplyResult(draft.freeze(version=index, sequence=sequence), events)


def _apply_change(
    table: TableDraft[Any],
    codec: FieldCodec,
    change: ObjectChange,
    command: Command,
    index: int,
    reader: FieldReader,
) -> StoredObject | None:
    """Apply one change; return the previous object."""
    old: StoredObject | None = table.get(change.id)
    if (old is None) != (change.action is Action.CREATE):
        raise UnreadableState(
            f"{change.action.name.lower()} of {change.kind} {change.id} does not fit the state"
        )
    if change.action is Action.REMOVE:
        table.drop(change.id)
        return old
    created_ns = command.time_ns if old is None else old.meta.created_ns
    meta = Meta(index, created_ns, command.time_ns)
    values = reader.read(codec, change.own, change.shared_positions, command.shared)
    table.put(codec.build(old, change.id, meta, values))
    return old


def _build_event(
    kind: str, old: StoredObject | None, new: StoredObject | None, version: int, time_ns: int
) -> StoreEvent | None:
    if new is not None:
        action = Action.CREATE if old is None else Action.UPDATE
        return StoreEvent(
            kind=kind, action=action, object=new, old=old, version=version, time_ns=time_ns
        )
    if old is None:
        return None
    return StoreEvent(
        kind=kind, action=Action.REMOVE, object=old, old=old, version=version, time_ns=time_ns
    )
