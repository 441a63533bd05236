"""`Ready`, a batch of work for the driver: entries to persist and apply, and messages to send."""

from __future__ import annotations

import msgspec

from manager.raft.core.messages import Entry, HardState, Message, Snapshot
from manager.raft.core.status import SoftState


class ReadState(msgspec.Struct, frozen=True):
    """A read that may be served from the state at `index` or later."""

    index: int
    context: bytes


class Ready(msgspec.Struct, frozen=True):
    """A batch of work, which the driver must process in the following order.

    With synchronous storage:
      1. write `hard_state`, `snapshot` and `entries`, in one transaction; it must be on disk if
         `must_sync` is set or there is a snapshot
      2. send `messages`
      3. restore from `snapshot`, then apply `committed` (call `apply_conf_change` for conf changes)
      4. `Raft.advance()`
    Nothing may be sent before the write is durable: messages may acknowledge the written data.

    With asynchronous storage, `messages` carry all the work. Those addressed to LOCAL_APPEND and
    LOCAL_APPLY go to two workers, which process them in order and then deliver their `responses` to
    `step` or to peers. All other messages are sent immediately. The driver does not call `advance`,
    and may call `ready` again while the workers are busy.

    soft_state, hard_state and snapshot are None when nothing changed.
    """

    soft_state: SoftState | None = None
    hard_state: HardState | None = None
    read_states: tuple[ReadState, ...] = ()
    entries: tuple[Entry, ...] = ()
    snapshot: Snapshot | None = None
    committed: tuple[Entry, ...] = ()
    messages: tuple[Message, ...] = ()
    must_sync: bool = False
