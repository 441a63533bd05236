"""Canary and blue-green rollouts of services, as `skep rollout` shows them."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from skep.api.types.deploys.releases import StackRelease


class RolloutStep(Struct, frozen=True, kw_only=True):
    """A step of a rollout.

    Share: the canary weight in percent.
    Hold: the duration of the step in nanoseconds; null if it lasts until a user promotes it.
    """

    Share: int
    Hold: int | None


class RolloutWait(StrEnum):
    """The one thing that a rollout waits for."""

    TASKS = "tasks"
    TIME = "time"
    """The step's duration."""
    BAKE = "bake"
    REQUESTS = "requests"
    CHECKS = "checks"
    RELEASE = "release"
    """Another service of the same deploy, which is failing."""
    USER = "user"


class RolloutProgress(Struct, frozen=True, kw_only=True):
    """The step of a rollout in progress, and its wait. Step counts from 1.

    Share: the step's canary weight, which may not be in effect yet.
    WaitsFor: a `RolloutWait`, typed as a string so that clients accept the kinds of later releases.
    Message: the wait in words, such as `waits until this step has had 20 requests`.
    """

    Step: int
    StepCount: int
    Share: int
    WaitsFor: str
    Message: str


class RolloutSide(Struct, frozen=True, kw_only=True):
    """The traffic to a rollout's `stable` or `canary` tasks. Shares are weights in percent.

    WantedShare is the configured weight. MeasuredShare covers the time since the weight last
    changed; the other metrics cover the whole rollout. Services with an HTTP port report Requests
    and latencies, and other services report Connections. Errors counts the failed requests or
    connections. ChosenRequests counts the requests routed by a header, cookie or preview host;
    they do not count towards the share.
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
    """The latest result of a check: `pending`, `passing`, `undecided` or `failing`."""

    Name: str
    State: str
    Message: str = ""
    Values: dict[str, float] = field(default_factory=dict)


class RolloutResult(Struct, frozen=True, kw_only=True):
    """A rollout that has `completed` or was `aborted`, with its final metrics."""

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
    """The status of a rollout. Step counts from 1; Share is the current canary weight.

    IsHalted: the rollout was paused by a failure or missing data, not by a manual gate or a user.
    FollowsDependency: the rollout waits for the new version of a service that it depends on.
    IsOutdated: the rollout has ended, and the service has since been updated without a rollout.
    IsStale: the manager cannot reach a leader, and returns its last known state.
    StateID: changes with the revision, step and state, and when a check fails. It is "" until all
        managers run release 0.4.0 or later.
    NotificationError: the last notification of this rollout that was not delivered, and the cause.
    StableRelease, NewRelease: the stack's revisions that deployed the service's two revisions.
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
    FollowsDependency: bool = False
    IsOutdated: bool = False
    IsStale: bool = False
    StateID: str = ""
    NotificationError: str = ""
    StableRelease: StackRelease | None = None
    NewRelease: StackRelease | None = None
    Sides: list[RolloutSide] = field(default_factory=list)
    Checks: list[RolloutCheck] = field(default_factory=list)


class SideSeries(Struct, frozen=True, kw_only=True):
    """Stable or canary traffic in the interval before each sample; null where unmeasured."""

    PerSecond: list[float | None]
    ErrorPercent: list[float | None]
    P50Ms: list[float | None]
    P99Ms: list[float | None]


class RolloutSeries(Struct, frozen=True, kw_only=True):
    """The traffic of a service's last rollout over time. All lists have the length of Times.

    Unit: `requests` or `connections`.
    Times: in seconds since the epoch.
    WantedShare, MeasuredShare: the canary's configured and measured share of traffic, in percent.
    """

    Unit: str
    Times: list[float]
    WantedShare: list[int]
    MeasuredShare: list[float | None]
    Stable: SideSeries
    Canary: SideSeries
