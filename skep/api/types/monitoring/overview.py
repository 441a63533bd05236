"""The response to GET /cluster/overview: the cluster's problems and ongoing changes."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct, field

from skep.api.types.deploys.hazards import Hazard

MANAGER_SILENT: Final = "manager-silent"
"""The `Reason` of a finding about a node whose own manager is running but unresponsive."""
MAX_NAMED_FINDINGS: Final = 40
"""The most findings that a request for their output may name."""


class FindingLevel(StrEnum):
    """The severity of a finding, highest first."""

    ERROR = "error"
    """Something is currently broken."""
    WARNING = "warning"
    """A risk, or a recent failure that is no longer in effect."""
    WAITING = "waiting"
    """A change is waiting for an operator's decision."""
    PROGRESS = "progress"
    """A change is in progress and needs no action."""


class Finding(Struct, frozen=True, kw_only=True):
    """One entry of the overview: a problem, or a change in progress.

    Reason:   a stable, machine-readable code, such as `crash-loop`.
    Kind:     `cluster`, `node`, `network`, `service`, `stack`, `secret`, `config`, `gateway`,
              `volume` or `repository`.
    Name:     the object's name; "" for the cluster and the gateway.
    Command:  the command to run next.
    Since:    about when a service's problem began; "" if that is not known.
    After:    the change with which the problem began, such as a deploy; "" if none is known.
    TaskID:   the task whose log is most likely to explain the problem.
    ServiceID:
              that task's service; set whenever `After` or `TaskID` is.
    Output:   a few of that task's last lines, preferably errors; only on request.
    IsUnknown:
              evidence is missing, so the object may or may not work.
    Stack:    the stack of a service or a volume.
    NodeID:   the node at which the problem lies, if there is one.
    IsCause:  this fault of a node explains the other problems with its `NodeID`.
    """

    Level: FindingLevel
    Reason: str
    Kind: str
    Name: str = ""
    Message: str
    Command: str
    Since: str = ""
    After: str = ""
    TaskID: str = ""
    ServiceID: str = ""
    Output: list[str] = field(default_factory=list)
    IsUnknown: bool = False
    Stack: str = ""
    NodeID: str = ""
    IsCause: bool = False


class StatusCheckState(StrEnum):
    """The verdict of one check of the overview."""

    PASSED = "passed"
    FAILED = "failed"
    UNKNOWN = "unknown"


class StatusCheck(Struct, frozen=True, kw_only=True):
    """One check. `AgeSeconds` is the age of its oldest evidence; None if some is missing."""

    Name: str
    State: StatusCheckState
    AgeSeconds: float | None = None


class StatusAdvice(Struct, frozen=True, kw_only=True):
    """A suggestion about the objects `Names`. Unlike a finding, it changes no exit code.

    IsProblem:  it is a finding that does not count yet at the cluster's compatibility level.
    """

    Reason: str
    Names: list[str]
    Message: str
    Command: str
    IsProblem: bool = False


class MemberState(StrEnum):
    """The state of a replication group's member."""

    PRIMARY = "primary"
    SYNCED = "synced"
    UNSYNCED = "unsynced"
    STANDBY = "standby"
    """A standby without a probe that shows whether it is synced."""
    MISSING = "missing"
    """It has no healthy task, or its node is lost."""
    UNKNOWN = "unknown"


class GroupMemberStatus(Struct, frozen=True, kw_only=True):
    """A member, with the name of its node. `LagBytes` is None unless a standby has reported it."""

    Name: str
    Node: str
    State: MemberState
    LagBytes: int | None


class GroupStatus(Struct, frozen=True, kw_only=True):
    """A replication group, with its members in slot order."""

    Service: str
    Members: list[GroupMemberStatus]


class Overview(Struct, frozen=True, kw_only=True):
    """The cluster's problems (errors and warnings) and changes, the most urgent first.

    IsStale:  there is no leader, so the findings come from a state that may be outdated.
    Counts:   the number of findings of each level, including any truncated from the lists.
    Hazards:  volumes that a drain or a node failure would separate from their services.
    Checks:   every check with its verdict; empty from managers before 0.5.0.
    Groups:   the replication groups.
    IsGrouped:
              at the cluster's compatibility level, `skep status` groups problems by cause.
    """

    IsStale: bool
    Nodes: int
    Services: int
    Counts: dict[FindingLevel, int]
    Problems: list[Finding]
    Changes: list[Finding]
    Hazards: list[Hazard] = field(default_factory=list)
    Advice: list[StatusAdvice] = field(default_factory=list)
    Checks: list[StatusCheck] = field(default_factory=list)
    Groups: list[GroupStatus] = field(default_factory=list)
    IsGrouped: bool = False


class NodeDiagnosis(Struct, frozen=True):
    """The response to GET /skep/health: the problems that a node detects without a manager."""

    Problems: list[Finding]
