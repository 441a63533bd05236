"""Choose the member of a replication group to which this node sends its clients.

            a claim             it denies the role,                that lasts
    none ───────────► OPEN ─────────────────────────► SUSPENDED ──────────────► CLOSED
                       ▲        or is lost                │                       │
                       └───────────── it claims the role, or another member does ─┘

Only an answer ends a role, or the loss of the path together with silence. A slow probe, or a daemon
that is away, changes nothing until another member claims the role. Time is counted in rounds of
questions, so a stall of this node makes nothing overdue.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple

from msgspec import Struct

from skep.api.types.data.replication import MemberRole
from skep.api.types.networking.overlay import OverlayGroup

ROUND_S: Final = 0.2
SILENT_ROUNDS: Final = 10
DENIED_ROUNDS: Final = 25
"""This outlasts a sample, so a single failed probe resets no connection."""
SUSPENDED_ROUNDS: Final = 150
_MAX_SAMPLE_AGE_S: Final = 3.0


class RoleSample(NamedTuple):
    """The last result of a local member's role probe, and its time on the monotonic clock."""

    role: MemberRole
    time_s: float

    def get_role(self, now_s: float) -> MemberRole:
        """Return the role, which becomes unknown while the next probe hangs."""
        return self.role if now_s - self.time_s <= _MAX_SAMPLE_AGE_S else MemberRole.UNKNOWN


class RouteState(StrEnum):
    """Whether a member gets new connections, only keeps its connections, or has lost them."""

    OPEN = "open"
    SUSPENDED = "suspended"
    CLOSED = "closed"


class PrimaryChoice(Struct, frozen=True):
    """A group's last known primary, or "". `is_denied` is set if its role probe has failed."""

    task_id: str = ""
    state: RouteState = RouteState.CLOSED
    is_denied: bool = False

    @property
    def is_open(self) -> bool:
        """Whether the member gets new connections."""
        return self.state is RouteState.OPEN

    def keeps_connections(self, task_id: str) -> bool:
        """Return whether a member's connections through the service's name stay open."""
        return task_id == self.task_id and self.state is not RouteState.CLOSED


def follow_report(group: OverlayGroup) -> PrimaryChoice:
    """Return the choice of a node that has only the managers' report."""
    return PrimaryChoice(group.primary_id, RouteState.OPEN) if group.primary_id else PrimaryChoice()


@dataclass(slots=True)
class _LastAnswer:
    role: MemberRole = MemberRole.UNKNOWN
    is_denied: bool = False
    age_rounds: int = 0

    @property
    def is_silent(self) -> bool:
        return self.age_rounds >= SILENT_ROUNDS

    def update(self, role: MemberRole | None) -> None:
        self.age_rounds = 0 if role else self.age_rounds + 1
        self.role = role or (MemberRole.UNKNOWN if self.is_silent else self.role)
        if role in (MemberRole.PRIMARY, MemberRole.STANDBY):
            self.is_denied = role is MemberRole.STANDBY


class PrimaryTracker:
    """Turns the answers of one group's members into `choice`."""

    def __init__(self, choice: PrimaryChoice) -> None:
        self.restart(choice)

    def restart(self, choice: PrimaryChoice) -> None:
        """Forget all answers. An open choice counts as a claim until its member can answer."""
        self.choice = choice
        role = MemberRole.PRIMARY if choice.is_open else MemberRole.UNKNOWN
        self._answers = {choice.task_id: _LastAnswer(role, choice.is_denied)}
        self._suspended_rounds = self._denied_rounds = 0

    def advance(
        self, group: OverlayGroup, roles: Mapping[str, MemberRole], reachable: Collection[str]
    ) -> None:
        """Finish a round.

        roles:      the answers of this round, by task id.
        reachable:  the members that neither the path probes nor the managers have withdrawn.
        """
        self._answers = {id_: self._answers.get(id_) or _LastAnswer() for id_ in group.member_ids}
        for task_id, answer in self._answers.items():
            answer.update(roles.get(task_id))
        if task_id := self._find_primary(group, reachable):
            self.choice = PrimaryChoice(task_id, RouteState.OPEN)
            self._suspended_rounds = self._denied_rounds = 0
        elif (last := self._answers.get(self.choice.task_id)) is None:
            self.choice = PrimaryChoice()
        else:
            self._suspend(last)

    def _find_primary(self, group: OverlayGroup, reachable: Collection[str]) -> str:
        answers, current = self._answers, self.choice.task_id
        claims = [id_ for id_, answer in answers.items() if answer.role is MemberRole.PRIMARY]
        # A second claim usually comes from a former primary that has just thawed or restarted.
        if current in claims:
            return current
        if len(claims) == 1:
            return claims[0]
        last = answers.get(current)
        if last and not last.is_denied and (current in reachable or not last.is_silent):
            return current
        # Only the managers know of a primary whose daemon went away before this node could ask.
        reported = answers.get(group.primary_id)
        if claims or reported is None or reported.is_denied or not reported.is_silent:
            return ""
        return group.primary_id if group.primary_id in reachable else ""

    def _suspend(self, last: _LastAnswer) -> None:
        self._suspended_rounds += 1
        self._denied_rounds += last.role is MemberRole.STANDBY and not last.age_rounds
        is_closed = (
            self.choice.state is RouteState.CLOSED
            or self._denied_rounds >= DENIED_ROUNDS
            or self._suspended_rounds >= SUSPENDED_ROUNDS
        )
        state = RouteState.CLOSED if is_closed else RouteState.SUSPENDED
        self.choice = PrimaryChoice(self.choice.task_id, state, last.is_denied)
