"""Build `Ready` batches from the member's outstanding work."""

from __future__ import annotations

from msgspec.structs import replace

from manager.raft.core.messages import LOCAL_APPEND, LOCAL_APPLY, HardState, Message, MessageKind
from manager.raft.core.ready import Ready
from manager.raft.core.state import RaftState
from manager.raft.core.status import SoftState


class ReadyTracker:
    """Tracks the work handed to the driver, and the messages to deliver once it is done."""

    __slots__ = ("_hard_state", "_may_apply_unstable", "_soft_state", "_state", "_steps_on_advance")

    def __init__(self, state: RaftState) -> None:
        self._state = state
        self._soft_state: SoftState = state.soft_state()
        self._hard_state: HardState = state.hard_state()
        self._steps_on_advance: list[Message] = []
        # Only a synchronous driver may receive unstable entries to apply, since it persists them
        # first. Asynchronous workers run in any order.
        self._may_apply_unstable = not state.config.async_storage_writes

    def has_ready(self) -> bool:
        """Return whether there is any work."""
        state = self._state
        log, hard_state, soft_state = state.log, self._hard_state, self._soft_state
        return bool(
            state.outbox
            or state.messages_after_append
            or state.read_states
            or log.unstable.has_next_entries()
            or log.committed != hard_state.commit
            or state.term != hard_state.term
            or state.vote != hard_state.vote
            or state.floor != hard_state.floor
            or state.leader != soft_state.leader
            or state.role is not soft_state.role
            or (log.unstable.snapshot and log.unstable.next_snapshot())
            or (
                log.applying < log.committed
                and log.has_next_committed(allow_unstable=self._may_apply_unstable)
            )
        )

    def next_ready(self) -> Ready:
        """Return the work, and mark it as in progress."""
        assert not self._steps_on_advance, "advance() was not called for the previous Ready"
        state = self._state
        ready = self._collect()
        if state.config.async_storage_writes:
            messages = self._build_async_messages(ready)
        else:
            messages = self._build_sync_messages(ready)
        self._accept(ready)
        return replace(ready, messages=tuple(messages))

    def advance(self) -> list[Message]:
        """Return the member's messages to itself, now that the work is done."""
        messages, self._steps_on_advance = self._steps_on_advance, []
        return messages

    def _collect(self) -> Ready:
        state = self._state
        log = state.log
        soft_state = state.soft_state()
        hard_state = state.hard_state()
        entries = tuple(log.unstable.next_entries())
        prev_hard_state = self._hard_state
        return Ready(
            soft_state=soft_state if soft_state != self._soft_state else None,
            hard_state=hard_state if hard_state != prev_hard_state else None,
            read_states=tuple(state.read_states),
            entries=entries,
            snapshot=log.unstable.next_snapshot(),
            committed=tuple(log.next_committed(allow_unstable=self._may_apply_unstable)),
            must_sync=bool(entries) or hard_state.needs_sync_after(prev_hard_state),
        )

    def _accept(self, ready: Ready) -> None:
        state = self._state
        self._soft_state = ready.soft_state or self._soft_state
        self._hard_state = ready.hard_state or self._hard_state
        state.read_states = []
        state.outbox = []
        state.messages_after_append = []
        state.log.unstable.accept_in_progress()
        if ready.committed:
            state.log.accept_committed(ready.committed, allow_unstable=self._may_apply_unstable)

    def _build_sync_messages(self, ready: Ready) -> list[Message]:
        """Return the messages to peers, and hold back self-addressed messages for `advance`."""
        state = self._state
        peer_messages = [
            message for message in state.messages_after_append if message.to != state.id
        ]
        self._steps_on_advance = [
            message for message in state.messages_after_append if message.to == state.id
        ]
        if self._needs_storage_append_reply(ready):
            self._steps_on_advance.append(self._build_storage_append_reply(ready))
        if ready.committed:
            self._steps_on_advance.append(self._build_storage_apply_reply(ready))
        return state.outbox + peer_messages

    def _build_async_messages(self, ready: Ready) -> list[Message]:
        """Return the messages to peers, then the messages to the two storage workers."""
        state = self._state
        messages = list(state.outbox)
        if ready.entries or ready.hard_state or ready.snapshot or state.messages_after_append:
            messages.append(self._build_storage_append(ready))
        if ready.committed:
            messages.append(
                Message(
                    kind=MessageKind.STORAGE_APPLY,
                    to=LOCAL_APPLY,
                    sender=state.id,
                    entries=ready.committed,
                    responses=(self._build_storage_apply_reply(ready),),
                )
            )
        return messages

    def _build_storage_append(self, ready: Ready) -> Message:
        state = self._state
        hard_state = ready.hard_state or HardState()
        # The leader's own acknowledgement precedes the storage reply. In the other order, the
        # entries would have left memory, and the leader would have to read their term from storage.
        responses = list(state.messages_after_append)
        if self._needs_storage_append_reply(ready):
            responses.append(self._build_storage_append_reply(ready))
        return Message(
            kind=MessageKind.STORAGE_APPEND,
            to=LOCAL_APPEND,
            sender=state.id,
            term=hard_state.term,
            vote=hard_state.vote,
            commit=hard_state.commit,
            floor=hard_state.floor,
            entries=ready.entries,
            snapshot=ready.snapshot,
            responses=tuple(responses),
        )

    def _needs_storage_append_reply(self, ready: Ready) -> bool:
        return bool(self._state.log.unstable.entries) or ready.snapshot is not None

    def _build_storage_append_reply(self, ready: Ready) -> Message:
        """Return the reply that confirms that all unstable entries so far are persisted.

        The reply carries the current term and the id of the last entry. If entries were overwritten
        while the write was in flight, the term or the id is stale, and the reply is ignored (the
        ABA problem): entries must stay in `Unstable` until no older write can overwrite them. Each
        write therefore acknowledges the last unstable entry, even if an earlier write contained it.
        """
        state = self._state
        last = state.log.last_id() if state.log.unstable.entries else None
        return Message(
            kind=MessageKind.STORAGE_APPEND_REPLY,
            to=state.id,
            sender=LOCAL_APPEND,
            term=state.term,
            index=last.index if last else 0,
            log_term=last.term if last else 0,
            snapshot=ready.snapshot,
        )

    def _build_storage_apply_reply(self, ready: Ready) -> Message:
        return Message(
            kind=MessageKind.STORAGE_APPLY_REPLY,
            to=self._state.id,
            sender=LOCAL_APPLY,
            entries=ready.committed,
        )
