"""Apply commands to the state, with the same result on every manager."""

from __future__ import annotations

from itertools import groupby
from operator import attrgetter
from typing import Any, TypeAlias

from msgspec import Struct

from manager.state.core.codec import FieldCodec, FieldReader, get_codec
from manager.state.core.command import TIMES_FIELD, Action, Command, ObjectChange, split_times
from manager.state.core.draft import StoreDraft
from manager.state.core.errors import UnreadableState
from manager.state.core.state import StoreState
from manager.state.objects.meta import MetaCache, StoredObject


class StoreEvent(Struct, frozen=True, gc=False):
    """A change of one object by one command.

    `object` is the new state, or the final state if it was removed; `old` is None for a creation.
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
    metas = MetaCache(index, command.time_ns)
    differences: Differences = {}
    for kind, changes in groupby(command.changes, attrgetter("kind")):
        codec = get_codec(kind)
        table = draft.table(codec.table)
        new = None
        for change in changes:
            old = table.get(change.id)
            base = get_base(codec, change, old, new)
            if change.action is Action.REMOVE:
                new = None
            elif TIMES_FIELD in change.own:
                fields, meta = split_times(change, index)
                new = reader.read(codec, base, fields, command.shared, meta)
            else:
                meta = metas[command.time_ns if old is None else old.meta.created_ns]
                new = reader.read(codec, base, change, command.shared, meta)
            table.put(change.id, new)
            differences.setdefault((kind, change.id), [old, new])[1] = new
    return freeze(draft, differences, index, command.time_ns)


def get_base(
    codec: FieldCodec, change: ObjectChange, old: StoredObject | None, previous: StoredObject | None
) -> StoredObject:
    """Return the object to which a change's fields apply. Errors: UnreadableState.

    old: the stored object with the change's id.  previous: the result of the preceding change.
    """
    action = change.action
    if old is not None:
        if action is Action.UPDATE or action is Action.REMOVE:
            return old
    elif action is Action.CREATE:
        return codec.blank
    elif action is Action.COPY and previous is not None:
        return previous
    raise UnreadableState(
        f"{action.name.lower()} of {change.kind} {change.id} does not fit the state"
    )


Differences: TypeAlias = dict[tuple[str, str], list[StoredObject | None]]
"""Each changed object before and after a command, by kind and id."""


def freeze(draft: StoreDraft, differences: Differences, index: int, time_ns: int) -> ApplyResult:
    """Return the draft as a state at `index`, and an event for each changed object."""
    events = []
    for (kind, _), (old, new) in differences.items():
        if new is not None:
            action = Action.CREATE if old is None else Action.UPDATE
            events.append(StoreEvent(kind, action, new, old, index, time_ns))
        elif old is not None:
            events.append(StoreEvent(kind, Action.REMOVE, old, old, index, time_ns))
    sequence = draft.base.sequence + 1
    return ApplyResult(draft.freeze(version=index, sequence=sequence), tuple(events))
