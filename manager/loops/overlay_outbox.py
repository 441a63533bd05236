"""One node's stream of overlay updates, and the rounds of updates that are not confirmed yet."""

from __future__ import annotations

from collections import Counter
from typing import Final

from api.errors import SkepError
from api.types.overlay import OverlayUpdate
from manager.core.dispatcher.overlay_assignments import OverlayAssignments
from manager.core.dispatcher.overlay_networks import OverlayNetworks
from manager.core.store.query import View
from process.notifier import Notifier, Wakeup

_MAX_UNCONFIRMED: Final = 16


class OpenRounds:
    """Counts the reasons why each round is not confirmed yet."""

    def __init__(self) -> None:
        self._holds: Counter[int] = Counter()
        self._closed = Notifier()

    def hold(self, number: int) -> None:
        """Keep a round open until `release`."""
        self._holds[number] += 1

    def release(self, number: int) -> None:
        """Undo one `hold`."""
        self._holds[number] -= 1
        if not self._holds[number]:
            del self._holds[number]
            self._closed.notify()

    def is_closed(self, number: int) -> bool:
        """Return whether a round and all earlier rounds are confirmed."""
        return all(other > number for other in self._holds)

    async def wait_closed(self, number: int) -> None:
        """Wait until `is_closed`."""
        await self._closed.wait_for(lambda: self.is_closed(number))


class Outbox:
    """The state of one stream. It holds each round from `wake` until the node has confirmed it."""

    def __init__(self, assignments: OverlayAssignments, rounds: OpenRounds) -> None:
        self.draining: frozenset[str] = frozenset()
        self._assignments = assignments
        self._rounds = rounds
        self._sequence = 0
        self._unsent_round: int | None = None
        # The sequence number of each unconfirmed update, and the earliest round in it.
        self._unconfirmed: list[tuple[int, int]] = []
        self._wakeup = Wakeup()

    def wake(self, round_number: int) -> None:
        """Let the stream send the news of a round."""
        if self._unsent_round is None and not self._wakeup.is_closed:
            self._unsent_round = round_number
            self._rounds.hold(round_number)
            self._wakeup.wake()

    async def wait_woken(self) -> None:
        """Wait until there may be news. Errors: the reason given to `close`."""
        await self._wakeup.wait()

    def take_update(self, networks: OverlayNetworks, view: View) -> OverlayUpdate | None:
        """Return the node's next update, after `wait_woken`; None if it lacks nothing."""
        changes = self._assignments.compute_updates(networks)
        keys = self._assignments.take_changed_keys(view)  # never None the first time
        round_number, self._unsent_round = self._unsent_round, None
        assert round_number is not None
        if not changes and keys is None:
            self._rounds.release(round_number)
            return None
        self._sequence += 1
        if len(self._unconfirmed) == _MAX_UNCONFIRMED:
            self._rounds.release(round_number)
            _, round_number = self._unconfirmed.pop()  # that round now waits for this update
        self._unconfirmed.append((self._sequence, round_number))
        return OverlayUpdate(
            networks=tuple(changes),
            keys=keys,
            is_complete=self._sequence == 1,
            sequence=self._sequence,
        )

    def confirm(self, sequence: int) -> None:
        """Record that the node has applied all updates up to `sequence`."""
        while self._unconfirmed and self._unconfirmed[0][0] <= sequence:
            self._rounds.release(self._unconfirmed.pop(0)[1])

    def close(self, reason: SkepError) -> None:
        """End the stream with an error, and release its rounds."""
        if not self._wakeup.is_closed:
            self._wakeup.close(reason)
        self.confirm(self._sequence)
        if self._unsent_round is not None:
            self._rounds.release(self._unsent_round)
            self._unsent_round = None
