"""Services (Engine API 1.56)."""

from __future__ import annotations

from enum import StrEnum

from msgspec import UNSET, Struct, UnsetType, field

from skep.api.types.cluster_networks import Endpoint, EndpointSpec, NetworkAttachmentConfig
from skep.api.types.objects import Annotations, ClusterObject, ObjectVersion, Uint
from skep.api.types.tasks import TaskSpec
from skep.process.times import ZERO_TIME


class FailureAction(StrEnum):
    """The action to take when too many tasks fail during an update."""

    PAUSE = "pause"
    CONTINUE = "continue"
    ROLLBACK = "rollback"


class UpdateOrder(StrEnum):
    """Whether an update stops the old task first, or starts the new one first."""

    STOP_FIRST = "stop-first"
    START_FIRST = "start-first"


class UpdateState(StrEnum):
    """The state of an update."""

    UPDATING = "updating"
    PAUSED = "paused"
    COMPLETED = "completed"
    ROLLBACK_STARTED = "rollback_started"
    ROLLBACK_PAUSED = "rollback_paused"
    ROLLBACK_COMPLETED = "rollback_completed"


class ReplicatedService(Struct, frozen=True, omit_defaults=True):
    """A service that runs a fixed number of replicas. Replicas defaults to 1."""

    Replicas: Uint | None = None


class GlobalService(Struct, frozen=True):
    """A service that runs one task on every eligible node."""


class ReplicatedJob(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A job that runs until a given number of tasks have completed.

    MaxConcurrent defaults to 1, and TotalCompletions defaults to MaxConcurrent.
    """

    MaxConcurrent: Uint | None = None
    TotalCompletions: Uint | None = None


class GlobalJob(Struct, frozen=True):
    """A job that runs to completion once on every eligible node."""


class ServiceMode(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The scheduling mode of a service. Exactly one field is set."""

    Replicated: ReplicatedService | None = None
    Global: GlobalService | None = None
    ReplicatedJob: ReplicatedJob | None = None
    GlobalJob: GlobalJob | None = None


class UpdateConfig(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An update or rollback policy. A Parallelism of 0 replaces all tasks at once."""

    Parallelism: Uint = field(default_factory=int)
    Delay: int = 0
    FailureAction: str = ""
    Monitor: int = 0
    MaxFailureRatio: float = field(default_factory=float)
    Order: str = field(default_factory=str)


_UpdateConfig = UpdateConfig


class ServiceSpec(Annotations, frozen=True, kw_only=True, omit_defaults=True):
    """The user-defined configuration of a service. TaskTemplate.Networks supersedes Networks."""

    TaskTemplate: TaskSpec = field(default_factory=TaskSpec)
    Mode: ServiceMode = field(default_factory=ServiceMode)
    UpdateConfig: _UpdateConfig | None = None
    RollbackConfig: _UpdateConfig | None = None
    Networks: list[NetworkAttachmentConfig] = field(default_factory=list)
    EndpointSpec: EndpointSpec | None = None


class UpdateStatus(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The status of the current or last update; State is an UpdateState."""

    State: str = ""
    StartedAt: str | None = None
    CompletedAt: str | None = None
    Message: str = ""


class ServiceStatus(Struct, frozen=True, kw_only=True):
    """A service's task counts, returned by GET /services with `status=true`."""

    RunningTasks: int = 0
    DesiredTasks: int = 0
    CompletedTasks: int = 0


class JobStatus(Struct, frozen=True, kw_only=True):
    """A job's current iteration, and its start time.

    NextExecution: the time of the next run; set only for scheduled jobs. Not in Docker's API.
    """

    JobIteration: ObjectVersion = ObjectVersion()
    LastExecution: str = ZERO_TIME
    NextExecution: str | UnsetType = UNSET


class Service(ClusterObject, frozen=True, kw_only=True, omit_defaults=True):
    """A service of the cluster."""

    Spec: ServiceSpec = field(default_factory=ServiceSpec)
    PreviousSpec: ServiceSpec | None = None
    Endpoint: Endpoint = field(default_factory=Endpoint)
    UpdateStatus: UpdateStatus | None = None
    ServiceStatus: ServiceStatus | None = None
    JobStatus: JobStatus | None = None


class ServiceCreateResponse(Struct, frozen=True):
    """The response to POST /services/create."""

    ID: str
    Warnings: list[str] | None = None


class ServiceUpdateResponse(Struct, frozen=True):
    """The response to POST /services/{id}/update."""

    Warnings: list[str] | None = None
