"""A schedule: each subject once, at its earliest requested time, after its rest."""

from __future__ import annotations

from manager.loops.controller import NEVER

# A subject rests for this many times as long as its last check took, while changes accumulate.
_REST = 4.0
# Shorter checks cause no rest.
_SHORT_S = 0.001


class DelayQueue:
    """Subjects with the moments when they are due. Units: seconds of the loop's clock."""

    def __init__(self) -> None:
        self._due: dict[str, float] = {}
        self._rests: dict[str, float] = {}

    def add(self, subject: str, at_s: float = 0.0) -> None:
        """Schedule a subject for this moment, or for an earlier one set before."""
        known = self._due.get(subject)
        if known is None or at_s < known:
            self._due[subject] = at_s

    def take(self, now_s: float) -> list[str]:
        """Remove and return the subjects that are due."""
        due = [
            subject
            for subject, at_s in self._due.items()
            if at_s <= now_s and self._rests.get(subject, 0.0) <= now_s
        ]
        for subject in due:
            del self._due[subject]
            self._rests.pop(subject, None)
        return due

    def rest(self, subject: str, began_s: float, now_s: float) -> None:
        """Let a subject rest after a check that took so long."""
        if now_s - began_s >= _SHORT_S:
            self._rests[subject] = now_s + (now_s - began_s) * _REST

    def pause_s(self, now_s: float) -> float:
        """Return the seconds until the next subject is due."""
        first = min(
            (max(at_s, self._rests.get(subject, 0.0)) for subject, at_s in self._due.items()),
            default=NEVER,
        )
        return max(first - now_s, 0.0)
