"""Rollouts of services, as `skep rollout` shows them."""

from __future__ import annotations

from msgspec import Struct, field


class RolloutStep(Struct, frozen=True, kw_only=True):
    """A share of new connections in percent; Hold is in nanoseconds, null until promoted."""

    Share: int
    Hold: int | None


class RolloutSide(Struct, frozen=True, kw_only=True):
    """The traffic to the `stable` or the `canary` side. Shares are in percent.

    MeasuredShare covers the time of the present share, and the other numbers the whole rollout.
    A service with an HTTP port has Requests and latencies; another has Connections. Errors are the
    failed ones. ChosenRequests came by header, cookie or preview host, and are not in the share.
    """

    Side: str
    WantedShare: int
    MeasuredShare: float | None = None
    Requests: int | None = None
    ChosenRequests: int | None = None
    Connections: int | None = None
    Errors: int = 0
    P50Ms: float | None = None
    P99Ms: float | None = None


class RolloutCheck(Struct, frozen=True, kw_only=True):
    """The latest result of a check: `pending`, `passing` or `failing`, and its numbers."""

    Name: str
    State: str
    Message: str = ""
    Values: dict[str, float] = field(default_factory=dict)


class RolloutResult(Struct, frozen=True, kw_only=True):
    """A rollout that has `completed` or was `aborted`, with its final numbers."""

    Strategy: str
    State: str
    Reason: str
    Step: int
    StepCount: int
    StableRevision: int
    NewRevision: int
    StableImage: str
    NewImage: str
    StartedAt: str
    EndedAt: str
    Sides: list[RolloutSide] = field(default_factory=list)
    Checks: list[RolloutCheck] = field(default_factory=list)


class RolloutStatus(Struct, frozen=True, kw_only=True):
    """The status of a rollout. Step counts from 1; Share is the new revision's present part.

    IsHalted: a failure or missing data paused it, not a gate or a user.
    IsOutdated: it is over, and the service has since had an update that started no rollout.
    IsStale: the manager has no leader, and returns the last state that it knows.
    NotificationError: the last notification that was lost during this rollout, and why.
    """

    Service: str
    Strategy: str
    State: str
    Message: str
    Step: int
    Steps: list[RolloutStep]
    Share: int
    StableRevision: int
    NewRevision: int
    Since: str
    StableTasks: int
    NewTasks: int
    IsHalted: bool = False
    IsOutdated: bool = False
    IsStale: bool = False
    NotificationError: str = ""
    Sides: list[RolloutSide] = field(default_factory=list)
    Checks: list[RolloutCheck] = field(default_factory=list)
