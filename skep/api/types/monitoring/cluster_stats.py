"""The responses of GET /cluster/stats/nodes, /services and /tasks."""

from __future__ import annotations

from typing import Final, Generic, Literal, TypeVar

from msgspec import Struct, field

from skep.api.types.monitoring.traffic import RevisionTraffic, TrafficHistory, TrafficStats

SortKey = Literal["name", "cpu", "memory", "network", "requests", "errors", "latency"]

MAX_HISTORY_S: Final = 24 * 3600
MAX_TASK_HISTORY_S: Final = 3600
MAX_PAGE_SIZE: Final = 1000
MAX_HISTORY_PAGE_SIZE: Final = 250
MAX_DAY_PAGE_SIZE: Final = 100
"""For a history of more than an hour. A follower passes on a response of at most 4 MiB."""


class ResourceUsage(Struct, frozen=True, kw_only=True, gc=False):
    """Current usage. One core is 10^9 NanoCPUs; memory is the working set."""

    NanoCPUs: int
    MemoryBytes: int
    ReceiveBytesPerSecond: int
    TransmitBytesPerSecond: int


class ResourceAmount(Struct, frozen=True, gc=False):
    """A reservation, limit or capacity; 0 for none."""

    NanoCPUs: int = 0
    MemoryBytes: int = 0


class UsageHistory(Struct, frozen=True, kw_only=True):
    """The mean usage in each step from `Start` until now; null for a step without samples.

    A step of a node or service has 30 seconds, or 300 if the history is longer than an hour. A
    task's steps have 300 seconds, and cover at most an hour.
    """

    Start: str
    StepSeconds: int
    NanoCPUs: list[int | None]
    MemoryBytes: list[int | None]
    ReceiveBytesPerSecond: list[int | None]
    TransmitBytesPerSecond: list[int | None]


class ObjectStats(Struct, frozen=True, kw_only=True):
    """An object's usage. If `Usage` is null or incomplete, `Reason` explains why."""

    ID: str
    Name: str
    Usage: ResourceUsage | None
    Reason: str
    Reservation: ResourceAmount
    History: UsageHistory | None = None


class NodeDisk(Struct, frozen=True, gc=False):
    """The file system of a node's data root, which holds its images, volumes and logs."""

    TotalBytes: int
    FreeBytes: int


class NodePath(Struct, frozen=True, kw_only=True):
    """A broken network path between two nodes, by name. `Fault` is a `PathFault`."""

    From: str
    To: str
    Fault: str
    Remedy: str


class NodeStats(ObjectStats, frozen=True, kw_only=True):
    """The usage of a whole machine. `Reservation` is the sum over its running tasks.

    Disk:         null without `Usage`, and for a node older than 0.4.0.
    BrokenPaths:  the first ten of the `BrokenPathCount` broken paths from and to the node.
    """

    Capacity: ResourceAmount
    Tasks: int
    Disk: NodeDisk | None = None
    BrokenPaths: list[NodePath] = field(default_factory=list)
    BrokenPathCount: int = 0


class ServiceStats(ObjectStats, frozen=True, kw_only=True):
    """The total usage of a service's running tasks. A limit is 0 if any task is unlimited.

    `Traffic` is null unless the service has an HTTP port. If it is incomplete, `TrafficReason`
    explains why. `TrafficHistory` has the steps of `History`.
    """

    Limit: ResourceAmount
    Stack: str
    Tasks: int
    SampledTasks: int
    Traffic: TrafficStats | None = None
    TrafficReason: str = ""
    TrafficByRevision: list[RevisionTraffic] = field(default_factory=list)
    TrafficHistory: TrafficHistory | None = None


class TaskStats(ObjectStats, frozen=True, kw_only=True):
    """The usage of a task. `Slot` is 0 in a global service."""

    Limit: ResourceAmount
    Service: str
    ServiceID: str
    Stack: str
    Slot: int
    Node: str
    NodeID: str
    Traffic: TrafficStats | None = None


StatsT = TypeVar("StatsT", bound=ObjectStats)


class StatsPage(Struct, Generic[StatsT], frozen=True, kw_only=True):
    """A page of results. `Total` counts all matches; samples start at `CollectedSince`."""

    Items: list[StatsT]
    Total: int
    CollectedSince: str
