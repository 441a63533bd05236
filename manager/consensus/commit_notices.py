"""Hold back commit notices during a burst of writes, since the next append replaces them.

A commit notice is an append without entries. With its reply, it makes up half of the messages of a
write. Raft tolerates any delay or loss of a message, so this affects only how soon followers apply.
"""

from __future__ import annotations

from collections.abc import Callable

from manager.core.raft.messages import Message, MessageKind
from process.bursts import BurstCoalescer

_DELAY_S = 0.01


class CommitNoticeFilter:
    """Passes messages on to `send`, in order. Any later message to a peer ends the delay."""

    def __init__(self, send: Callable[[Message], None]) -> None:
        self._send = send
        self._bursts = BurstCoalescer(_DELAY_S)
        self._held: dict[int, Message] = {}

    def count_proposal(self, now_s: float) -> None:
        """Record a proposal."""
        self._bursts.count_event(now_s)

    def send(self, message: Message) -> None:
        """Send a message, or hold it back if it is a commit notice."""
        is_append = message.kind is MessageKind.APPEND
        held = self._held.pop(message.to, None)
        if held is not None and not is_append:
            self._send(held)  # the reply to a read, for example, is of no use without it
        if is_append and not message.entries:
            self._held[message.to] = message
            self._bursts.call(self._send_held)
        else:
            self._send(message)

    def _send_held(self) -> None:
        while self._held:
            self._send(self._held.popitem()[1])
