"""One node's stream of overlay updates, and the rounds of updates that are not confirmed yet.

A *round* is a numbered batch of changes, which overlays.py sends to all affected nodes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from manager.dispatcher.core.overlay_assignments import OverlayAssignments
from manager.dispatcher.core.overlay_networks import OverlayNetworks
from manager.state.core.query import View
from skep.api.types.networking.overlay import OverlayUpdate
from skep.process.feed import Feed
from skep.process.notifier import Notifier

_MAX_UNCONFIRMED: Final = 16
_NO_TASKS: Final[frozenset[str]] = frozenset()


class RoundRefCounts:
    """Reference counts of the open rounds. A round closes when all nodes have confirmed it."""

    def __init__(self) -> None:
        self._ref_counts: Counter[int] = Counter()
        self._closed = Notifier()

    def hold(self, number: int) -> None:
        """Add a reference to a round, which keeps it open until `release` is called."""
        self._ref_counts[number] += 1

    def release(self, number: int) -> None:
        """Drop a reference to a round, and close the round if it was the last reference."""
        self._ref_counts[number] -= 1
        if not self._ref_counts[number]:
            del self._ref_counts[number]
            self._closed.notify()

    def is_closed(self, number: int) -> bool:
        """Return whether a round and all earlier rounds are closed."""
        return all(other > number for other in self._ref_counts)

    async def wait_closed(self, number: int) -> None:
        """Wait until a round and all earlier rounds are closed."""
        await self._closed.wait_for(lambda: self.is_closed(number))


@dataclass(frozen=True, slots=True)
class OutboxEnv:
    """The state that all streams share. `on_closed` may be called repeatedly for a stream."""

    get_view: Callable[[], View]
    networks: OverlayNetworks
    rounds: RoundRefCounts
    on_closed: Callable[[Outbox], None]


class Outbox(Feed[OverlayUpdate]):
    """One node's update stream, which holds each round open until the node has confirmed it."""

    __slots__ = (
        "_assignments",
        "_env",
        "_sequence",
        "_unconfirmed",
        "_unsent_round",
        "draining",
        "node_id",
    )

    def __init__(self, node_id: str, assignments: OverlayAssignments, env: OutboxEnv) -> None:
        super().__init__()
        self.node_id = node_id
        self.draining = _NO_TASKS
        self._assignments = assignments
        self._env = env
        self._sequence = 0
        self._unsent_round: int | None = None
        # The sequence number of each unconfirmed update, and the earliest round in it.
        self._unconfirmed: list[tuple[int, int]] = []

    def add_round(self, round_number: int) -> None:
        """Wake the stream to send the changes of a round."""
        if self._unsent_round is None and not self.is_closed:
            self._unsent_round = round_number
            self._env.rounds.hold(round_number)
            self.wake()

    def collect(self) -> Iterator[OverlayUpdate]:
        """Yield the node's next update, unless it is up to date."""
        env, round_number = self._env, self._unsent_round
        if round_number is None:
            return
        changes = self._assignments.compute_updates(env.networks)
        keys = self._assignments.take_changed_keys(env.get_view())  # never None the first time
        self._unsent_round = None
        if not changes and keys is None:
            env.rounds.release(round_number)
            return
        self._sequence += 1
        if len(self._unconfirmed) == _MAX_UNCONFIRMED:
            env.rounds.release(round_number)
            _, round_number = self._unconfirmed.pop()  # this update will also confirm that round
        self._unconfirmed.append((self._sequence, round_number))
        yield OverlayUpdate(
            networks=tuple(changes),
            keys=keys,
            is_complete=self._sequence == 1,
            sequence=self._sequence,
        )

    def confirm(self, sequence: int) -> None:
        """Record that the node has applied all updates up to `sequence`."""
        while self._unconfirmed and self._unconfirmed[0][0] <= sequence:
            self._env.rounds.release(self._unconfirmed.pop(0)[1])

    def close(self, reason: Exception) -> None:
        """End the stream with an error, and release its rounds."""
        super().close(reason)
        self.release()

    def release(self) -> None:
        """Release all rounds that the stream holds open, and call `on_closed`."""
        self.confirm(self._sequence)
        if self._unsent_round is not None:
            self._env.rounds.release(self._unsent_round)
            self._unsent_round = None
        self._env.on_closed(self)
