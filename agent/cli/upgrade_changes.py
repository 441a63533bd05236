"""The part of `skep upgrade --check` that lists the changes of behaviour which affect the cluster.

A compatibility level names the release whose behaviour a node or cluster keeps after an upgrade.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from agent.cli.core.upgrade import UpgradeFinding
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.report import SEE_NOTES, describe_affecting
from skep.api.behavior_changes.stored import StoredObjects
from skep.api.behavior_changes.table import CHANGES
from skep.api.behavior_changes.v0_5 import DEFAULTS_OF_NEW_STACKS
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.types.deploys.stacks import StackDefaults

_BY_SPECS = "and may affect the named objects, judging by their specs"


class CompatibilityInfo(Struct, frozen=True, kw_only=True):
    """The compatibility level of a node, and the objects that behaviour changes may affect.

    running:  the newest level of the release that runs; None to assume that of `level`.
    target:   the newest level of the release that will run.
    stored:   the swarm's objects; None if this node cannot list them.
    """

    level: CompatibilityLevel
    running: CompatibilityLevel | None = None
    target: CompatibilityLevel = NEWEST_LEVEL
    is_in_swarm: bool = True
    stored: StoredObjects | None = None


def check_behavior_changes(info: CompatibilityInfo) -> Iterator[UpgradeFinding]:
    """List the changes that affect a stored object, with the upgrade or with a higher level."""
    return map(UpgradeFinding, _iter_lines(info))


def _iter_lines(info: CompatibilityInfo) -> Iterator[str]:
    known = [
        change
        for change in CHANGES
        if not change.is_newer_than(info.target) and (info.is_in_swarm or not change.needs_swarm)
    ]
    # 0.3.0 is the only release that has behaviour changes but no compatibility levels.
    has_levels = CompatibilityLevel.V0_3.is_below(info.target)
    deferred = [change for change in known if has_levels and change.is_disabled_at(info.level)]
    applied = [
        change
        for change in known
        if change.is_newer_than(info.running or info.level) and not (has_levels and change.is_gated)
    ]
    if not deferred and not applied:
        return
    if info.stored is not None:
        yield from _iter_section(
            f"The compatibility level is {info.level}. These changes wait for "
            f"`skep compatibility set {info.target}`, {_BY_SPECS}:",
            deferred,
            info.stored,
        )
        yield from _iter_section(
            f"These changes apply with the upgrade, {_BY_SPECS}:", applied, info.stored
        )
    elif info.is_in_swarm:
        yield "Run this on a manager with a quorum to see the affected services."
    if any(change.per_stack for change in deferred) and DEFAULTS_OF_NEW_STACKS in known:
        yield (
            f"The compatibility level stays at {info.level}, so a new stack gets the defaults "
            f"{StackDefaults.from_level(info.level)} unless you add `--defaults`. Existing stacks "
            "keep theirs."
        )
    yield SEE_NOTES


def _iter_section(
    heading: str, changes: Sequence[BehaviorChange], stored: StoredObjects
) -> Iterator[str]:
    if items := describe_affecting(changes, stored):
        yield heading
        yield from items
