"""Compatibility levels: the releases whose behaviour a cluster can keep.

An upgraded cluster stays at the level of its previous release until an operator changes the level.
The level alone selects behaviour: the schema of the cluster's state only says what the managers can
store. `behavior_changes/` lists the differences between the levels.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct


class CompatibilityLevel(StrEnum):
    """Releases whose behaviour a cluster can keep, oldest first. 0.1.0 counts as 0.2.0."""

    V0_2 = "0.2.0"
    V0_3 = "0.3.0"
    V0_4 = "0.4.0"
    V0_5 = "0.5.0"
    V0_6 = "0.6.0"

    @property
    def previous(self) -> CompatibilityLevel:
        """The level before this one; the oldest level is its own."""
        levels: list[CompatibilityLevel] = [*CompatibilityLevel]
        return levels[max(levels.index(self) - 1, 0)]

    def is_below(self, other: CompatibilityLevel) -> bool:
        """Return whether this level is older than another."""
        levels: list[CompatibilityLevel] = [*CompatibilityLevel]
        return levels.index(self) < levels.index(other)


NEWEST_LEVEL: Final = CompatibilityLevel.V0_6


class Compatibility(Struct, frozen=True):
    """The compatibility level of a cluster, or of a node outside a swarm."""

    Level: CompatibilityLevel


def get_level_of_release(version: str) -> CompatibilityLevel:
    """Return the level for a release that predates compatibility levels."""
    return CompatibilityLevel.V0_2 if version in ("0.1.0", "0.2.0") else CompatibilityLevel.V0_3


def get_newest_level(version: str) -> CompatibilityLevel:
    """Return the newest level that a release of Skep knows; `NEWEST_LEVEL` for a later release."""
    release = "0.2.0" if version == "0.1.0" else f"{version.rpartition('.')[0]}.0"
    return CompatibilityLevel(release) if release in [*CompatibilityLevel] else NEWEST_LEVEL


def limit_level_for_client(level: CompatibilityLevel, user_agent: str) -> CompatibilityLevel:
    """Return the level to report to a client: a `skep` command cannot decode a later release's.

    The command of 0.4.0 sends `skep`, and later ones send `skep/VERSION`.
    """
    product, _, version = user_agent.partition("/")
    newest = get_newest_level(version or CompatibilityLevel.V0_4)
    return newest if product == "skep" and newest.is_below(level) else level
