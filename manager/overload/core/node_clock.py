"""The clock of the nodes' deadlines, which stands still while the leader is late."""

from __future__ import annotations


class NodeClock:
    """Counts only the time in which the leader could have read a heartbeat.

    The loop that expires sessions announces each of its sleeps. The clock runs until that sleep is
    due, and then stands still until the next one. So no delay counts against a node, be it one long
    stall or many short ones. Every sleep still advances the clock, so every deadline passes.

    Units:   now_s is seconds of a monotonic clock.
    """

    def __init__(self) -> None:
        self._earlier_sleeps_s = 0.0
        self._started_s = 0.0
        self._sleep_s = 0.0

    def read_s(self, now_s: float) -> float:
        """Return the seconds counted so far."""
        return self._earlier_sleeps_s + min(now_s - self._started_s, self._sleep_s)

    def run_for(self, sleep_s: float, now_s: float) -> None:
        """Let the clock run for the length of a sleep that starts now."""
        self._earlier_sleeps_s = self.read_s(now_s)
        self._started_s, self._sleep_s = now_s, sleep_s
