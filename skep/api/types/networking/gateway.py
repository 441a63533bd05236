"""The HTTP routes that managers send to nodes, and the reports and status of the HTTP gateways.

Only managers and agents use these types. Their strings come from users' labels, and must never be
interpreted as proxy configuration syntax. A target is a task to which a gateway forwards requests.
"""

from __future__ import annotations

from enum import IntEnum, StrEnum
from itertools import zip_longest
from typing import Final

from msgspec import Struct

from skep.api.types.networking.http_options import NO_OPTIONS, HttpOptions

HTTP_PORT: Final = 80
HTTPS_PORT: Final = 443
COLD_START_TIMEOUT_S: Final = 60
"""How long a request waits for a task to start, if its route sets `waits_for_task`."""

MAX_PEM_BYTES: Final = 24 * 1024
"""Maximum size of a certificate chain plus its key, which must fit in HAProxy's command buffer."""
MAX_HTTP_PORTS: Final = 8
MAX_HOSTS_PER_LABEL: Final = 100
MAX_CERTIFICATE_NAMES: Final = 2 * MAX_HOSTS_PER_LABEL
"""Twice the limit per label, since a certificate covers both regular and preview host names."""

LATENCY_BOUNDS_MS: Final = (
    *(1, 2, 3, 5, 7, 10, 15, 20, 30, 50, 75, 100, 150, 200, 250, 300, 400, 500, 750),
    *(1000, 1500, 2000, 3000, 5000, 10000, 30000),
)
"""Inclusive upper bounds of the latency buckets; one more bucket holds slower requests."""


def gateway_id(node_id: str) -> str:
    """Return the member id of a node's gateway on overlay networks."""
    return f"{node_id}+gateway"


def streams_only_id(task_id: str) -> str:
    """Return the id that a gateway reports once a draining task has only open streams left."""
    return f"{task_id}+streams"


class TaskProtocol(StrEnum):
    """The protocol with which the gateway connects to tasks."""

    AUTO = "auto"
    HTTP1 = "http1"
    H2C = "h2c"


class Side(StrEnum):
    """One of the two groups of tasks in a rollout: stable (old) or canary (new)."""

    STABLE = "stable"
    CANARY = "canary"


class RequestField(Struct, frozen=True, kw_only=True):
    """A header or cookie of a request. With a `value`, only that exact value matches."""

    name: str
    is_cookie: bool = False
    value: str = ""


class Split(Struct, frozen=True, kw_only=True):
    """The traffic split of a route between a rollout's stable and canary tasks.

    canaries:  the ids of the canary targets; all other targets are stable.
    share:     the canary weight, as a percentage of requests.
    matches:   requests with one of these fields go to the canary, regardless of the weight.
    sticky:    a field that identifies a user; it is hashed with `salt` to pick stable or canary.
    sets_sticky_cookie: the gateway sets `sticky` to a random value if a request lacks it.
    keeps_assets: a cookie sends a browser's requests for assets to the side of its last page.
    period:    the id of the current measurement period; request counts restart when it changes.

    Without canary targets, all requests go to the stable tasks. Without stable targets, all go to
    the canary, unless the weight is 0.
    """

    period: str
    share: int
    canaries: tuple[str, ...] = ()
    matches: tuple[RequestField, ...] = ()
    sticky: RequestField | None = None
    sets_sticky_cookie: bool = False
    salt: str = ""
    keeps_assets: bool = False


class HostRule(Struct, frozen=True, kw_only=True):
    """A host name in lower case, and a path prefix, on ports 80 and 443.

    The name may begin with `*.`, which matches one DNS label. The prefix is "" or begins with a
    slash, and matches whole segments. An exact name wins over `*.`, then the longest prefix.
    is_preview: requests go to the canary as long as it has targets.
    port:       one of the route's `extra_ports`, or 0 for its main port.
    redirect_to: the host name to which requests are redirected; "" if the tasks get them.
    """

    name: str
    path: str = ""
    is_preview: bool = False
    port: int = 0
    redirect_to: str = ""


class ListenerSettings(Struct, frozen=True, kw_only=True):
    """The swarm's settings for ports 80 and 443, which every route with host names carries.

    balancers:    subnets whose connections begin with a header of the PROXY protocol.
    default_host: the host name whose routes also serve the names that no route has.
    health_path:  the path at which the gateway itself answers 200 for such names.
    https_port:   the port at which clients reach port 443, for redirects.
    """

    balancers: tuple[str, ...] = ()
    default_host: str = ""
    health_path: str = ""
    https_port: int = HTTPS_PORT


class HostCertificate(Struct, frozen=True, kw_only=True):
    """A certificate chain and its private key in one PEM bundle, and the host names it covers."""

    names: tuple[str, ...]
    pem: bytes

    def __repr__(self) -> str:
        return f"HostCertificate(names={self.names})"


class HttpRoute(Struct, frozen=True, kw_only=True):
    """A service's HTTP port, which the gateway load-balances per request.

    `hosts`, `certificates`, `acme_thumbprint` and `listener` are set on only one of the service's
    networks.
    extra_ports:     further HTTP ports. A node serves each by a copy of the route with that `port`
                     and its hosts, so all other settings apply to every port.
    is_sticky:       a cookie keeps each user on one task.
    allows_plain_http: requests on port 80 are served even if their host has a certificate.
    certificates:    plain HTTP requests for a host that has a certificate are redirected to HTTPS.
    acme_thumbprint: the ACME account key thumbprint, used to answer the hosts' HTTP challenges.
    trusted_proxies: subnets whose `Forwarded` and `X-Forwarded-…` headers are kept.
    is_counted:      the gateway reports the service's request counts even outside a rollout.
    waits_for_task:  requests wait while there is no target, since the service scales to zero.
    repeats_requests: retry an idempotent request on another task if the connection to the first
                     task is lost. Nodes running release 0.3.0 never retry.
    counts_broken_responses: a response that its task breaks off is an error. Nodes older than
                     0.6.0 judge it by its headers.
    """

    port: int
    protocol: TaskProtocol = TaskProtocol.AUTO
    split: Split | None = None
    hosts: tuple[HostRule, ...] = ()
    certificates: tuple[HostCertificate, ...] = ()
    acme_thumbprint: str = ""
    trusted_proxies: tuple[str, ...] = ()
    is_counted: bool = False
    waits_for_task: bool = False
    repeats_requests: bool = False
    extra_ports: tuple[int, ...] = ()
    is_sticky: bool = False
    allows_plain_http: bool = False
    listener: ListenerSettings = ListenerSettings()
    options: HttpOptions = NO_OPTIONS
    counts_broken_responses: bool = False


class StatusClass(IntEnum):
    """The response classes that rollouts compare; each is an index into `RequestCount.statuses`."""

    SUCCESS = 0
    REDIRECT = 1
    DENIED = 2
    NOT_FOUND = 3
    CLIENT_ERROR = 4
    SERVER_ERROR = 5


class RequestCount(Struct, frozen=True, gc=False):
    """Request and error counts, with a histogram of response latencies.

    A request has failed if its status is 5xx, its gRPC status is a server error, or its task did
    not respond or broke off the response. Such an error may be reported later than its request.
    Latency is the time until the response headers arrive; omitted buckets are 0.
    abandoned: requests whose clients disconnected before the response; not part of `requests`.
    statuses:  the tasks' responses by `StatusClass`; nodes older than 0.4.0 leave it empty.
    """

    requests: int = 0
    errors: int = 0
    latencies: tuple[int, ...] = ()
    abandoned: int = 0
    statuses: tuple[int, ...] = ()

    def __add__(self, other: RequestCount) -> RequestCount:
        buckets = zip_longest(self.latencies, other.latencies, fillvalue=0)
        return RequestCount(
            self.requests + other.requests,
            self.errors + other.errors,
            tuple(map(sum, buckets)),
            self.abandoned + other.abandoned,
            tuple(map(sum, zip_longest(self.statuses, other.statuses, fillvalue=0))),
        )

    def count_status(self, kind: StatusClass) -> int:
        """Return the number of responses in a status class."""
        return self.statuses[kind] if kind < len(self.statuses) else 0


class SideRequestCount(Struct, frozen=True, kw_only=True):
    """Request counts of the stable or canary tasks in one period, since the proxy started.

    is_chosen: the requests were routed by a header, cookie or preview host, not by weight.
    followers: the part of `count` that followed an earlier request to its side: a page's assets, or
               a sticky user's requests. None from nodes older than 0.6.0.
    """

    service_id: str
    period: str
    side: Side
    is_chosen: bool = False
    count: RequestCount
    followers: RequestCount | None = None


class ServiceRequests(Struct, frozen=True, gc=False):
    """A running total of a service's requests, and the number that are waiting or in progress.

    The total may decrease, for example when a rollout ends, so only increases are meaningful.
    """

    service_id: str
    started: int = 0
    open: int = 0


class GatewayReport(Struct, frozen=True, kw_only=True):
    """A node's request counts for active rollouts, and the health of its gateway.

    instance: changes whenever the counters are reset.
    problem:  the gateway's error message; "" if it is healthy.
    requests: the request totals of the services whose routes set `is_counted`.
    """

    instance: str = ""
    counts: tuple[SideRequestCount, ...] = ()
    problem: str = ""
    requests: tuple[ServiceRequests, ...] = ()


class RouteStatus(Struct, frozen=True, kw_only=True):
    """A route from a host name and path to a service's HTTP port; `Host` is "" if none is set.

    Certificate: `acme`, `secret NAME`, or "" for plain HTTP. ExpiresAt: "" without a certificate.
    RedirectTo: the host name to which this one redirects. Guards: the labels that keep clients out.
    CertificateError: the failure of the last order of the host's certificate, if any.
    """

    Service: str
    Port: int
    Host: str = ""
    Path: str = ""
    IsPreview: bool = False
    Certificate: str = ""
    ExpiresAt: str = ""
    RedirectTo: str = ""
    Guards: list[str] = []
    CertificateError: str = ""


class WildcardStatus(Struct, frozen=True, kw_only=True):
    """A wildcard that is ordered by DNS-01. `ExpiresAt` is "" until it has a certificate."""

    Name: str
    ExpiresAt: str = ""


class GatewayStatus(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The cluster's HTTP routes, and a message for each certificate or gateway problem."""

    Routes: list[RouteStatus]
    Problems: list[str]
    Wildcards: list[WildcardStatus] = []
