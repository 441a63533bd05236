"""Decide when a problem has begun and ended, so that brief or flapping ones cause no floods.

seen           still seen after the delay           not seen for a while
───────────► pending ──────────────────────────► confirmed ───────────────────► ended
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import Final

from manager.reporting.traffic_verdicts import TRAFFIC_REASONS
from manager.state.objects.alert import Alert
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level

_CONFIRM_AFTER_S: Final = {Level.ERROR: 10.0, Level.WARNING: 20.0}
END_AFTER_S: Final = 30.0
LONG_END_AFTER_S: Final = 600.0
_WARM_UP_S: Final = 60.0
"""A new leader needs this long to hear from the nodes, and to miss those that are down."""

_INCOMPLETE_REASONS: Final = ("check-failed", "incomplete", "no-leader", "node-silent")
_UNSENT_REASONS: Final = ("notification-failed", "incomplete", "no-leader", "tasks-unknown")
# One cause shows under several reasons while it develops, as a crash does between two restarts.
_FAMILIES: Final = {
    "service": (
        *("crash-loop", "exited", "unhealthy", "image", "rejected", "no-node", "volume"),
        *("node-down", "node-disconnected", "slow-start", "start-delayed", "job-failed"),
        *("job-unknown", "out-of-memory", "restarts"),
    ),
    "node": ("node-down", "node-disconnected", "node-silent"),
    "cluster": ("manager-unreachable", "quorum-at-risk", "backup-failed", "backup-late"),
    "volume": ("backup-failed", "backup-late", "backup-empty"),
}
# These stay for a day, and a second failure must not hide behind the first.
_PAST_EVENT_REASONS: Final = (
    "deploy-rolled-back",
    "release-failed",
    "rollout-aborted",
    "update-rolled-back",
)


def compute_key(finding: Finding) -> str:
    """Return a key that stays the same for as long as a finding's problem lasts."""
    topic = finding.Reason
    if topic in _PAST_EVENT_REASONS:
        topic = finding.Message
    elif finding.Kind == "gateway":  # its findings have no name, and one reason
        topic = finding.Message.partition(": ")[0]
    elif topic in _FAMILIES.get(finding.Kind, ()):
        topic = ""
    if (
        finding.Kind == "volume"
        and finding.Stack
        and not finding.Name.startswith(f"{finding.Stack}_")
    ):
        topic += f"/{finding.Stack}"  # another scope may use the name too
    return f"{finding.Kind}/{finding.Name}/{topic}"


class ProblemTracker:
    """Remembers when each problem was first and last seen by this leader."""

    def __init__(self, now_s: float) -> None:
        self.confirmed: dict[str, Finding] = {}
        self._lapsed: set[str] = set()
        self._unknown: set[tuple[str, str]] = set()
        self._returned: dict[str, Finding] = {}
        self._seen_s: dict[str, tuple[float, float]] = {}
        self._warm_s = now_s + _WARM_UP_S
        self._blind_until_s = self._warm_s - END_AFTER_S
        self._now_s = now_s

    def observe(self, findings: Iterable[Finding], now_s: float) -> None:
        """Record the result of all checks. `findings` has the most severe first."""
        current: dict[str, Finding] = {}
        self._unknown.clear()
        for finding in findings:
            if finding.Kind == "cluster" and finding.Reason in _INCOMPLETE_REASONS:
                self._blind_until_s = max(self._blind_until_s, now_s)
            if finding.IsUnknown:
                self._unknown.add((finding.Kind, finding.Name))
            if _is_worth_an_alert(finding):
                current.setdefault(compute_key(finding), finding)
        for key, finding in current.items():
            first_s, last_s = self._seen_s.get(key, (now_s, now_s))
            has_lapsed = last_s < min(self._now_s, now_s - END_AFTER_S)
            # A finding about traffic has outlasted its requests' recovery already.
            is_relapse = last_s < self._now_s and finding.Reason in TRAFFIC_REASONS
            is_new_in_term = key not in self._seen_s and now_s >= self._warm_s
            if has_lapsed or is_relapse or is_new_in_term:
                self._lapsed.add(key)
            self._seen_s[key] = (now_s if has_lapsed else first_s, now_s)
        self._seen_s = {
            key: seen for key, seen in self._seen_s.items() if now_s - seen[1] < LONG_END_AFTER_S
        }
        self._now_s = now_s
        confirmed = {key: f for key, f in current.items() if self._is_confirmed(key, f)}
        self._returned = {key: confirmed[key] for key in confirmed.keys() & self._lapsed}
        self._lapsed = (self._lapsed & self._seen_s.keys()) - confirmed.keys()
        self.confirmed = confirmed

    def has_ended(self, alert: Alert, *, is_certain: bool) -> bool:
        """Return whether an alert's problem has been absent for long enough, or has a new cause.

        is_certain:  False if the checks lack the data to rule the problem out.
        """
        if (finding := self._returned.get(alert.key)) is not None:
            return _name_change(finding.After) not in ("", _name_change(alert.after))
        is_doubtful = (
            alert.is_recurring or not is_certain or (alert.kind, alert.name) in self._unknown
        )
        _, last_s = self._seen_s.get(alert.key, (-inf, -inf))
        absent_s = self._now_s - max(last_s, self._blind_until_s)
        return absent_s >= (LONG_END_AFTER_S if is_doubtful else END_AFTER_S)

    def _is_confirmed(self, key: str, finding: Finding) -> bool:
        # The judge of traffic has waited for enough evidence already.
        delay_s = 0 if finding.Reason in TRAFFIC_REASONS else _CONFIRM_AFTER_S[finding.Level]
        return self._now_s - self._seen_s[key][0] >= delay_s


def _is_worth_an_alert(finding: Finding) -> bool:
    is_explained = finding.Reason == "node-silent" and finding.NodeID and not finding.IsCause
    is_problem = finding.Level in _CONFIRM_AFTER_S
    return is_problem and not is_explained and finding.Reason not in _UNSENT_REASONS


def _name_change(after: str) -> str:
    """Return a finding's `After` without the time that ends it."""
    return after.rpartition(", ")[0]
