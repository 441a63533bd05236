"""A rollout: replaces a service's revision by a new one, step by step."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from api.types.rollouts import RolloutResult
from manager.core.objects.meta import StoredObject

DEFAULT_INTERVAL_NS = 30 * 10**9


class RolloutState(StrEnum):
    """The state of a rollout; the last two are final."""

    STARTING = "starting"
    """The step's tasks are starting; traffic is unchanged."""
    HOLDING = "holding"
    """The step's share is in effect, and is monitored for the step's duration."""
    PAUSED = "paused"
    """The rollout waits for a user's decision."""
    BAKING = "baking"
    """All traffic goes to the new tasks; the old ones stay for a quick rollback."""
    COMPLETED = "completed"
    ABORTED = "aborted"

    @property
    def is_final(self) -> bool:
        """Whether a rollout ends with this state."""
        return self in (RolloutState.COMPLETED, RolloutState.ABORTED)


class Step(Struct, frozen=True, gc=False):
    """A share of new connections in percent, and its duration; None: until promoted."""

    share: int
    hold_ns: int | None = None


class Check(Struct, frozen=True, gc=False):
    """A condition on two Prometheus expressions."""

    name: str
    left: str
    comparison: str
    right: str


class ConnectionLimit(Struct, frozen=True, gc=False):
    """The percentage of connections to new tasks that may fail, given `least` or more of them.

    is_required: a user set the limit, so without enough connections a step does not end by itself.
    """

    most_percent: float
    least: int
    is_required: bool = False


class Analysis(Struct, frozen=True, kw_only=True):
    """Queries that run at an interval while a share is in effect: to Prometheus, to a webhook.

    smoke: the job that must complete before the new tasks get traffic. max_failed_checks: how often
    each check may fail in one step. resumes: a pause for missing data ends when data returns.
    """

    prometheus: str = ""
    checks: list[Check] = field(default_factory=list)
    webhook: str = ""
    interval_ns: int = 0
    smoke: str = ""
    connections: ConnectionLimit | None = None
    prometheus_secret: str = ""
    webhook_secret: str = ""
    max_failed_checks: int = 0
    resumes: bool = False

    @property
    def is_required(self) -> bool:
        """Whether steps end only after a successful analysis, because a user configured checks."""
        is_limited = self.connections is not None and self.connections.is_required
        return bool(self.checks or self.webhook or self.smoke or is_limited)


class SmokeTest(Struct, frozen=True, gc=False):
    """The job run that tests the new tasks, and the attempt it belongs to (`watched_ns`)."""

    iteration: int
    watched_ns: int


class Notification(Struct, frozen=True, kw_only=True, gc=False):
    """A state of a rollout that is still to be sent; `step` counts from 1."""

    time_ns: int
    state: RolloutState
    is_halted: bool
    step: int
    steps: int
    share: int
    reason: str
    stable: int
    canary: int
    stable_image: str
    canary_image: str


class Rollout(StoredObject, frozen=True, kw_only=True):
    """A rollout. Its id is the service's, since a service has only one at a time.

    `stable` and `canary` are the numbers of the old and new revision. `canaries` is the number of
    new tasks: 0 follows the step's share, -1 is a full set. `share` is the one in effect.
    `since_ns` is the start of the state; failures count from `watched_ns` on. `reason` says why the
    rollout waits or ended. `checked_ns` is when the analysis passed at the end of a step.
    `failed_checks` counts this step's tolerated failures by check. `notifications` are still to be
    sent, and `notify_error` names the last one that was lost. With `is_global`, new tasks replace
    old ones node by node; `is_single_node` says that only one node suited them at the start.
    """

    stable: int = 0
    canary: int = 0
    is_blue_green: bool = False
    is_global: bool = False
    is_single_node: bool = False
    steps: list[Step] = field(default_factory=list)
    canaries: int = 0
    bake_ns: int = 0
    deadline_ns: int = 0
    pauses_on_failure: bool = False
    state: RolloutState = RolloutState.STARTING
    step: int = 0
    share: int = 0
    analysis: Analysis | None = None
    checked_ns: int = 0
    smoke: SmokeTest | None = None
    since_ns: int = 0
    watched_ns: int = 0
    reason: str = ""
    failed_checks: dict[str, int] = field(default_factory=dict)
    notifications: list[Notification] = field(default_factory=list)
    notify_error: str = ""
    history: list[RolloutResult] = field(default_factory=list)
    """The results of the service's last rollouts, oldest first."""

    @property
    def is_over(self) -> bool:
        """Whether the service has a single revision again."""
        return self.state.is_final
