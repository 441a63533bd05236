"""Measure how many of a path's regular probes are lost."""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from typing import Final

_SAMPLES: Final = 32
# A quarter of the round trips delays many connections by seconds. The gap keeps a finding steady.
_HIGH_COUNT, _NORMAL_COUNT = 8, 3


class LossMeter:
    """The results of the latest probes.

    A probe counts as lost once an equal, later one is answered. So neither a late answer counts,
    nor a responder that has ended or ignores pings.
    """

    def __init__(self) -> None:
        self.is_high = False
        self._pending: deque[tuple[Hashable, int]] = deque(maxlen=_HIGH_COUNT)
        self._losses: deque[bool] = deque(maxlen=_SAMPLES)

    def on_sent(self, probe: Hashable, tick: int) -> None:
        """Record a regular probe."""
        self._pending.append((probe, tick))

    def on_answer(self, probe: Hashable, sent: int) -> None:
        """Record the answer to any small probe that was sent at the tick `sent`."""
        for other, tick in [*self._pending]:
            if tick <= sent and other == probe:
                self._pending.remove((other, tick))
                self._losses.append(tick < sent)
        count = sum(self._losses)
        self.is_high = count > _NORMAL_COUNT if self.is_high else count >= _HIGH_COUNT

    def discard_pending(self) -> None:
        """Forget the probes that were lost in an outage, which has its own finding."""
        self._pending.clear()
