"""One row of the table of changes between releases."""

from __future__ import annotations

from msgspec import Struct

from skep.api.behavior_changes.stored import Predicate
from skep.api.compatibility import CompatibilityLevel


class BehaviorChange(Struct, frozen=True):
    """A difference between two releases.

    subject, before, after:  the old and new behaviour. `subject` followed by either `before` or
        `after` forms a sentence.
    affects:  names the stored objects that the upgrade or the new level can affect.
    is_gated:  whether older levels keep the old behaviour. If False, the change always applies.
    needs_swarm:  the change does not affect nodes outside a swarm.
    level:  that of the release which made the change.
    per_stack:  the level that a stack has recorded decides, and not the cluster's.
    """

    subject: str
    before: str
    after: str
    affects: Predicate
    is_gated: bool = True
    needs_swarm: bool = True
    level: CompatibilityLevel = CompatibilityLevel.V0_3
    per_stack: bool = False

    def describe(self) -> str:
        """Describe the old and new behaviour on one line, since `after` may refer to `before`."""
        return f"{self.subject}. Old: {self.before}. New: {self.after}."

    def is_newer_than(self, level: CompatibilityLevel) -> bool:
        """Return whether the change was introduced after the given level."""
        return level.is_below(self.level)

    def is_disabled_at(self, level: CompatibilityLevel) -> bool:
        """Return whether a cluster at the given level keeps the old behaviour."""
        return self.is_gated and self.is_newer_than(level)
