"""The findings that count fully only from a compatibility level on.

A new finding changes the exit code of `skep status`. If it can also appear in a cluster that is
well, it has a row here. A certain fault has none, and counts at every level. Notifications have no
exit code, and get every finding as it is.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.behavior_changes import v0_4, v0_5, v0_6
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.monitoring.overview import Finding, StatusAdvice
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.process.printable import sanitize_line


class _Gate(Struct, frozen=True):
    """The change that gave a finding its level, and its earlier level; None makes it advice."""

    change: BehaviorChange
    old_level: Level | None = None


_GATES: Final[Mapping[tuple[str, Level], _Gate]] = {
    ("crash-loop", Level.WARNING): _Gate(v0_4.SERVICE_WARNINGS),
    ("out-of-memory", Level.WARNING): _Gate(v0_4.SERVICE_WARNINGS),
    ("restarts", Level.WARNING): _Gate(v0_4.SERVICE_WARNINGS),
    ("slow-responses", Level.WARNING): _Gate(v0_4.SERVICE_WARNINGS),
    ("volume-low", Level.WARNING): _Gate(v0_4.SERVICE_WARNINGS),
    ("update-waiting", Level.WARNING): _Gate(v0_4.WAITING_UPDATES, Level.PROGRESS),
    ("start-delayed", Level.WARNING): _Gate(v0_4.DELAYED_STARTS, Level.PROGRESS),
    ("job-overdue", Level.WARNING): _Gate(v0_4.OVERDUE_JOBS),
    ("data-left-behind", Level.WARNING): _Gate(v0_4.DATA_LEFT_BEHIND),
    ("unstable", Level.WARNING): _Gate(v0_4.UNSTABLE_SECRETS),
    ("clock-offset", Level.WARNING): _Gate(v0_4.NODE_WARNINGS),
    ("disk-low", Level.WARNING): _Gate(v0_4.NODE_WARNINGS),
    ("image-port", Level.WARNING): _Gate(v0_4.NODE_WARNINGS),
    ("network-starting", Level.WARNING): _Gate(v0_4.NODE_WARNINGS),
    ("network-state-unwatched", Level.WARNING): _Gate(v0_4.NODE_WARNINGS),
    ("port-conflict", Level.WARNING): _Gate(v0_4.NODE_WARNINGS),
    ("port-dropped", Level.WARNING): _Gate(v0_4.NODE_WARNINGS),
    ("bridge-hides-nodes", Level.WARNING): _Gate(v0_4.NETWORK_WARNINGS),
    ("frequent-elections", Level.WARNING): _Gate(v0_4.NETWORK_WARNINGS),
    ("leader-relayed", Level.WARNING): _Gate(v0_4.NETWORK_WARNINGS),
    ("manager-link-saturated", Level.WARNING): _Gate(v0_4.NETWORK_WARNINGS),
    ("manager-link-slow", Level.WARNING): _Gate(v0_4.NETWORK_WARNINGS),
    ("mtu-too-large", Level.WARNING): _Gate(v0_4.NETWORK_WARNINGS),
    ("subnet-overlaps", Level.WARNING): _Gate(v0_4.NETWORK_WARNINGS),
    ("node-silent", Level.ERROR): _Gate(v0_5.UNKNOWN_STATUS),
    ("node-silent", Level.WARNING): _Gate(v0_5.UNKNOWN_STATUS),
    ("tasks-unknown", Level.WARNING): _Gate(v0_5.UNKNOWN_STATUS),
    ("incomplete", Level.ERROR): _Gate(v0_5.UNKNOWN_STATUS, Level.WARNING),
    ("slow-responses", Level.ERROR): _Gate(v0_5.HANGING_REQUESTS, Level.WARNING),
    ("not-answering", Level.ERROR): _Gate(v0_5.UNREACHABLE_SERVICES),
    ("not-answering", Level.WARNING): _Gate(v0_5.UNREACHABLE_SERVICES),
    ("disk-hung", Level.ERROR): _Gate(v0_5.SLOW_DISKS),
    ("clock-offset", Level.ERROR): _Gate(v0_5.WRONG_LEADER_CLOCKS, Level.WARNING),
    ("endpoints-lost", Level.ERROR): _Gate(v0_6.UNDONE_DEPLOYS),
    ("labels-lost", Level.WARNING): _Gate(v0_6.UNDONE_DEPLOYS),
    ("dependency-removed", Level.WARNING): _Gate(v0_6.UNDONE_DEPLOYS),
}
"""By a finding's reason and level. A lowered finding passes the gate of its new level, too."""


def apply_gates(finding: Finding, level: CompatibilityLevel) -> Finding | StatusAdvice:
    """Return a finding as it counts at a compatibility level."""
    gate = _GATES.get((finding.Reason, finding.Level))
    if gate is None or not gate.change.is_disabled_at(level):
        return finding
    if gate.old_level is not None:
        return apply_gates(replace(finding, Level=gate.old_level), level)
    subject = f"{finding.Kind}/{finding.Name}" if finding.Name else finding.Kind
    return StatusAdvice(
        Reason=finding.Reason,
        Names=[finding.Name] if finding.Name else [],
        Message=f"{sanitize_line(subject)}: {finding.Message}",
        Command=finding.Command,
        IsProblem=True,
    )
