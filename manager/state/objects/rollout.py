"""The stored state of a canary or blue-green rollout, which replaces a revision step by step.

The *share* is the canary weight: the percentage of new connections that go to the canary tasks.
"""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject
from skep.api.reasons.updates import RolloutReason, parse_rollout_reason
from skep.api.types.deploys.rollouts import RolloutResult
from skep.process.times import SECOND_NS

DEFAULT_INTERVAL_NS = 30 * SECOND_NS

FULL_SHARE = 100


class RolloutState(StrEnum):
    """The state of a rollout; COMPLETED and ABORTED are final."""

    STARTING = "starting"
    """The step's canary tasks are starting; traffic is unchanged."""
    HOLDING = "holding"
    """The step's share is in effect, and is monitored for the step's duration."""
    PAUSED = "paused"
    """The rollout waits for a user's decision."""
    BAKING = "baking"
    """The canary tasks get all traffic; the stable tasks keep running for a quick rollback."""
    COMPLETED = "completed"
    ABORTED = "aborted"

    @property
    def is_final(self) -> bool:
        """Whether a rollout ends with this state."""
        return self in (RolloutState.COMPLETED, RolloutState.ABORTED)


class Step(Struct, frozen=True, gc=False):
    """One step of a rollout.

    share:    the canary weight in percent.
    hold_ns:  the duration of the step; None to wait for manual promotion.
    """

    share: int
    hold_ns: int | None = None


class Check(Struct, frozen=True, gc=False):
    """An analysis check: a comparison of two PromQL expressions."""

    name: str
    left: str
    comparison: str
    right: str


class ConnectionLimit(Struct, frozen=True, gc=False):
    """The maximum percentage of failed connections to the canary tasks.

    min_connections: the sample size below which the limit is not evaluated.
    is_required: a user set the limit, so a step does not end without enough connections.
    """

    max_percent: float = field(name="most_percent")
    min_connections: int = field(name="least")
    is_required: bool = False


class Analysis(Struct, frozen=True, kw_only=True):
    """Prometheus queries and webhook calls that run at an interval during each step.

    smoke: the job that must complete before the canary tasks get traffic.
    max_failed_checks: how often each check may fail in one step.
    resumes: a rollout that paused for missing data resumes automatically when data returns.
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
        has_connection_limit = self.connections is not None and self.connections.is_required
        return bool(self.checks or self.webhook or self.smoke or has_connection_limit)


class SmokeTest(Struct, frozen=True, gc=False):
    """A started smoke test: the iteration of its job, and the rollout attempt that started it."""

    iteration: int
    attempt_started_ns: int = field(name="watched_ns")


class Notification(Struct, frozen=True, kw_only=True, gc=False):
    """A pending notification about the state of a rollout.

    `step` counts from 1, and `steps` is the total. `stable` and `canary` are revision numbers.
    """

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
    """A rollout. It has the id of its service, since a service has only one at a time.

    stable, canary:      the numbers of the old and the new revision.
    canaries:            the number of canary tasks. 0 means in proportion to the canary weight,
                         and -1 means one for each replica.
    pauses_on_failure:   `on-fail=pause`: a failure pauses the rollout instead of aborting it.
    share:               the canary weight that is currently in effect.
    since_ns:            when the current state was entered.
    attempt_started_ns:  when the rollout was started, resumed or promoted; earlier task failures
                         are ignored.
    reason:              why the rollout is waiting or has ended.
    checked_ns:          when the analysis last passed at the end of a step.
    failed_checks:       the tolerated failures in this step, by check.
    notifications:       the notifications that have not been sent yet.
    notify_error:        describes the last notification that could not be delivered.
    is_global:           canary tasks replace stable tasks node by node.
    is_single_node:      only one node was eligible when a global rollout started.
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
    attempt_started_ns: int = field(default=0, name="watched_ns")
    reason: str = ""
    failed_checks: dict[str, int] = field(default_factory=dict)
    notifications: list[Notification] = field(default_factory=list)
    notify_error: str = ""
    history: list[RolloutResult] = field(default_factory=list)
    """The results of the service's last rollouts, oldest first."""

    @property
    def wait_reasons(self) -> frozenset[RolloutReason]:
        """The reasons for waiting that `reason` states."""
        return parse_rollout_reason(self.reason)

    @property
    def is_finished(self) -> bool:
        """Whether the rollout has completed or was aborted."""
        return self.state.is_final
