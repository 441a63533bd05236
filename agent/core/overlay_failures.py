"""Decide which failed parts of overlay updates are problems of the node."""

from __future__ import annotations

from collections.abc import Mapping

from skep.api.types.node_health import NodeProblem


class UpdateFailures:
    """The parts of overlay updates that have failed, since the last complete update and before it.

    A failure makes the node ask for a complete update. It is a problem only if that fails too.
    """

    def __init__(self) -> None:
        self._reasons: dict[str, str] = {}
        self._earlier_subjects: frozenset[str] = frozenset()

    def record(self, reasons: Mapping[str, str], *, is_complete: bool) -> None:
        """Record an update, with the reason for each failed subject, such as "the network a"."""
        if is_complete:
            self._earlier_subjects, self._reasons = frozenset(self._reasons), {}
        self._reasons.update(reasons)

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem for each subject that has failed again."""
        return [
            NodeProblem(
                reason="network-state-lost",
                message=f"Skep cannot set up {subject}: {reason}. It keeps trying; until then, "
                "drain the node",
            )
            for subject, reason in self._reasons.items()
            if subject in self._earlier_subjects
        ]
