"""During a burst of writes, delay and merge the appends that no commit is waiting for.

These are empty appends that only advance the commit index, and appends to followers that the quorum
does not need. With their replies, they make up three quarters of the messages for each write. Raft
tolerates arbitrary message delays, so this affects only how soon followers store and apply entries.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from manager.raft.core.messages import Message, MessageKind, entries_size
from skep.process.bursts import BurstCoalescer

_DELAY_S: Final = 0.02
_PROPOSAL_WEIGHT: Final = 3  # a burst begins at 50 proposals a second
MAX_HELD_BYTES: Final = 64 << 10


class AppendBatcher:
    """Forwards messages to `send` in order. A delayed append is flushed before later messages.

    has_quorum_without: returns whether the followers ahead of a peer form a quorum without it.
        If one of them stalls, the peer overtakes it once the delayed appends arrive.
    """

    def __init__(
        self, send: Callable[[Message], None], has_quorum_without: Callable[[int], bool]
    ) -> None:
        self._send = send
        self._has_quorum_without = has_quorum_without
        self._bursts = BurstCoalescer(_DELAY_S)
        self._held: dict[int, Message] = {}

    def count_proposal(self, now_s: float) -> None:
        """Count a proposal for burst detection."""
        self._bursts.count_event(now_s, _PROPOSAL_WEIGHT)

    def send(self, message: Message) -> None:
        """Send a message now, or delay it if no commit is waiting for it."""
        if (held := self._held.pop(message.to, None)) is not None:
            if _is_continuation(held, message):
                message = replace(
                    held, entries=held.entries + message.entries, commit=message.commit
                )
            else:
                self._send(held)  # flush first: a read reply, for example, depends on it
        if self._bursts.is_bursting and self._may_delay(message):
            self._held[message.to] = message
            self._bursts.call(self._flush)
        else:
            self._send(message)

    def _may_delay(self, message: Message) -> bool:
        if message.kind is not MessageKind.APPEND:
            return False
        entries = message.entries
        return not entries or (
            entries_size(entries) < MAX_HELD_BYTES and self._has_quorum_without(message.to)
        )

    def _flush(self) -> None:
        while self._held:
            self._send(self._held.popitem()[1])


def _is_continuation(append: Message, message: Message) -> bool:
    return (
        message.kind is MessageKind.APPEND
        and message.term == append.term
        and message.index == append.index + len(append.entries)
    )
