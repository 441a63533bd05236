"""The responses under /cluster/summary: compact table rows that a manager filters and paginates.

In each row, `Stack` is the stack that owns the object, which determines who may change it.
In stack and cluster totals, each service's `RunningTasks` is capped at its desired task count.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Generic, TypeVar

from msgspec import UNSET, Struct, UnsetType, field

from skep.api.types.deploys.environments import EnvironmentStatus
from skep.api.types.deploys.stacks import StackHistoryEntry
from skep.api.types.monitoring.cluster_stats import ResourceAmount
from skep.api.types.services import UpdateConfig

RowT = TypeVar("RowT")


class TaskSelection(StrEnum):
    """The values of the `state` filter when listing tasks."""

    ALL = "all"
    CURRENT = "current"
    PROBLEMS = "problems"


class TaskOrder(StrEnum):
    """The values of the `sort` parameter when listing tasks."""

    NAME = "name"
    NEWEST = "newest"


class NodeSelection(StrEnum):
    """The values of the `state` filter when listing nodes."""

    ALL = "all"
    PROBLEMS = "problems"


class SummaryPage(Struct, Generic[RowT], frozen=True, kw_only=True):
    """One page of the `Total` rows that match."""

    Items: list[RowT]
    Total: int


class StackSummary(Struct, frozen=True, kw_only=True):
    """A stack. Revision is null if only `docker stack deploy` has deployed it."""

    Name: str
    Services: int
    RunningTasks: int
    DesiredTasks: int
    Revision: StackHistoryEntry | None
    Environment: EnvironmentStatus | UnsetType = UNSET


class JobSummary(Struct, frozen=True, kw_only=True):
    """A job's schedule and its latest run. Each field is "" if it does not apply.

    Schedule:  in words, with its time zone.
    State:     the `JobRunState` of the latest run.
    """

    Schedule: str
    State: str
    LastRunAt: str
    NextRunAt: str


class ServiceSummary(Struct, frozen=True, kw_only=True):
    """A service.

    Mode:          `replicated`, `global`, `replicated-job` or `global-job`.
    DesiredTasks:  equal to RunningTasks for a job.
    UpdateState:   as in `UpdateStatus`; "" before the first update.
    RolloutState:  the state of the last rollout; "" if there is none or it is outdated.
    IsHalted:      a failure or missing data has paused the rollout.
    IsHttp:        it has an HTTP port, so the gateways count and log its requests.
    Addresses:     the URLs of its host names, then those of its HTTP port on one of its nodes.
    Restarts:      how often its current tasks' slots have restarted since their last update.
    UpdatePolicy:  the policy in effect, with its defaults; null unless `ref` names the service.
    """

    ID: str
    Name: str
    Stack: str
    Image: str
    Mode: str
    RunningTasks: int
    DesiredTasks: int
    Revision: int
    UpdateState: str
    RolloutState: str
    IsHalted: bool
    UpdatedAt: str
    IsHttp: bool = False
    Addresses: list[str] = field(default_factory=list)
    Restarts: int = 0
    Job: JobSummary | None = None
    UpdatePolicy: UpdateConfig | None = None


class TaskSummary(Struct, frozen=True, kw_only=True):
    """A task.

    Name:           `SERVICE.SLOT`; `SERVICE.NODE_ID` in a global service.
    Side:           `stable` or `canary` during a rollout; otherwise "".
    Since:          when the task entered its state.
    SecretVersion:  the task's version of the secret specified in the request, if any; otherwise 0.
    StartedAt:      when the managers learned that it runs; "" if they never did.
    ExitCode:       null unless its command has exited on its own.
    Run:            the job's run that it belongs to; null in other services.
    """

    ID: str
    Name: str
    Service: str
    Stack: str
    Node: str
    NodeID: str
    Image: str
    Side: str
    State: str
    DesiredState: str
    Message: str
    Error: str
    Since: str
    SecretVersion: int = 0
    StartedAt: str = ""
    ExitCode: int | None = None
    Run: int | None = None


class NodeSummary(Struct, frozen=True, kw_only=True):
    """A node. ManagerStatus is `leader`, `reachable`, `unreachable`, `unknown`, or else ""."""

    ID: str
    Name: str
    State: str
    Availability: str
    ManagerStatus: str
    Address: str
    Version: str
    RunningTasks: int


class SecretSummary(Struct, frozen=True, kw_only=True):
    """A secret, described by its current version.

    Source:    `generated`, `vault`, `lease` or `driver`; "" if users supply the value.
    Services:  the number of services that use any version.
    """

    ID: str
    Name: str
    Stack: str
    Version: int
    Source: str
    Services: int
    CreatedAt: str
    ExpiresAt: str


class CertificateExpiry(Struct, frozen=True, kw_only=True):
    """A certificate of the kind `root` (the swarm's CA), `node`, `gateway` or `secret`."""

    Kind: str
    Name: str
    ExpiresAt: str


class ClusterSummary(Struct, frozen=True, kw_only=True):
    """The totals of the cluster.

    ReadyNodes:    nodes that are up, including UnavailableNodes, which are drained or paused.
    Capacity:      the total capacity of the nodes that are up.
    Usage:         null if the leader's usage samples are unavailable.
    Certificates:  the five that expire first, including at most one node certificate.
    """

    Nodes: int
    ReadyNodes: int
    UnavailableNodes: int
    Services: int
    RunningTasks: int
    DesiredTasks: int
    Capacity: ResourceAmount
    Reservation: ResourceAmount
    Usage: ResourceAmount | None
    Certificates: list[CertificateExpiry]
