"""The requests that the HTTP gateways serve: nodes' reports, statistics and the access log."""

from __future__ import annotations

from typing import Final

from msgspec import Struct, field

from skep.api.types.deploys.releases import StackRelease
from skep.api.types.networking.gateway import RequestCount

MAX_REPORT_ROWS: Final = 1000
"""The most services, and the most tasks, in one report. The others follow in the next."""
MAX_REPORT_WINDOW_S: Final = 24 * 3600
MAX_REPORTS_PER_HEARTBEAT: Final = 3


class TaskTraffic(Struct, frozen=True, gc=False):
    """The requests that one gateway has finished for one task since its previous report.

    An empty `task_id` stands for the service's requests that are not attributed to a task, such as
    those that the gateway answered itself. `count.statuses` covers every request.
    """

    service_id: str
    task_id: str
    count: RequestCount


class TrafficReport(Struct, frozen=True, kw_only=True):
    """A node's requests in the `window_s` seconds that ended `age_s` seconds ago.

    services:            all requests of the window, by service id.
    tasks:               the requests since the last report that had counts by task. In a large
                         cluster, most reports have none.
    instance, sequence:  identify the report, so that a repetition is not counted twice.
    """

    services: dict[str, RequestCount] = field(default_factory=dict)
    tasks: tuple[TaskTraffic, ...] = ()
    window_s: float = 0.0
    age_s: float = 0.0
    instance: str = ""
    sequence: int = 0


class TrafficStats(Struct, frozen=True, kw_only=True):
    """The requests of the last `WindowSeconds`.

    Errors:   requests with the status 5xx or a gRPC server error, or without a whole response.
    Abandoned: further requests, whose clients gave up before the response.
    Latency…: the time until the response's headers; null without a response.
    """

    WindowSeconds: float
    Requests: int
    RequestsPerSecond: float
    Errors: int
    Status2xx: int
    Status3xx: int
    Status4xx: int
    Status5xx: int
    Abandoned: int = 0
    LatencyP50Ms: float | None
    LatencyP95Ms: float | None
    LatencyP99Ms: float | None


class RevisionTraffic(Struct, frozen=True, kw_only=True):
    """The requests to the tasks of one revision of a service."""

    Revision: int
    Traffic: TrafficStats
    Release: StackRelease | None = None


class TrafficHistory(Struct, frozen=True, kw_only=True):
    """The traffic in each step from `Start` until now; null for a step without samples."""

    Start: str
    StepSeconds: int
    RequestsPerSecond: list[float | None]
    ErrorsPerSecond: list[float | None]
    LatencyP50Ms: list[float | None]
    LatencyP95Ms: list[float | None]


class GatewayLogEntry(Struct, frozen=True, kw_only=True):
    """One request in the access log. It has no query values and no credentials.

    Service, Task:  names; "" if the request matched no service, or reached no task.
    Time:           when the request ended.
    Status:         0 if the client got no response.
    DurationMs:     from the request's first byte to the response's last.
    Bytes:          the size of the response, with its headers.
    Reason:         why the gateway answered or ended the request itself; "" if a task answered.
    Omitted:        the number of further requests like this one that have no entry of their own.

    An entry with `Warning` or `Error` is not a request. `Warning` says which requests are missing
    from a node's log, and `Error` why the log cannot be read.
    """

    Time: str
    Node: str = ""
    Client: str = ""
    Method: str = ""
    Host: str = ""
    Path: str = ""
    Status: int = 0
    DurationMs: int = 0
    Bytes: int = 0
    Service: str = ""
    ServiceID: str = ""
    Task: str = ""
    TaskID: str = ""
    Reason: str = ""
    Omitted: int = 0
    Warning: str = ""
    Error: str = ""


class GatewayLogPage(Struct, frozen=True, kw_only=True):
    """A part of one node's access log. Its entries have ids, but no names.

    Start, End:  the positions of the range that is still to be read; equal if nothing is left.
    Head:        the position at which the next request will be written.
    HasGap:      entries at the requested start were already deleted.
    """

    Entries: list[GatewayLogEntry]
    Start: list[int]
    End: list[int]
    Head: list[int]
    HasGap: bool = False
    IsDiskFull: bool = False
    IsOff: bool = False
