"""Describe an API operation: its route, its required permission, and the process that serves it."""

from __future__ import annotations

from enum import Enum, Flag, auto
from typing import Literal, Self

from msgspec import Struct

Action = Literal[
    "list",
    "inspect",
    "watch",  # follow events or statistics
    "logs",
    "export",  # read files, images or backups
    "reveal",  # read tokens, keys or a client's secrets
    "use",  # refer to an object in a spec, such as a secret that a service mounts
    "create",
    "update",
    "control",  # start, stop, promote and the like, without a new spec
    "exec",  # send input to a process, or write its files
    "delete",
]

Resource = Literal[
    "access",  # the policy, users and their credentials
    "audit",
    "build",
    "claim",
    "cluster",
    "config",
    "container",
    "image",
    "network",
    "node",
    "plugin",
    "registry",
    "rollout",
    "secret",
    "service",
    "stack",
    "system",
    "task",
    "volume",
]


class Server(Flag):
    """The process that serves an operation. Several servers may each have a route for it."""

    DAEMON = auto()
    """The daemon that receives the request."""
    TASK_NODE = auto()
    """The node of the requested task or build. A manager forwards the request through a tunnel."""
    EVERY_NODE = auto()
    """Every node. A manager sends a separate request to each node through a tunnel."""
    MANAGER = auto()
    """The manager that receives the request, once its state is current (a read barrier)."""
    MANAGER_LOCAL = auto()
    """The manager that receives the request, with or without a leader."""
    LEADER = auto()
    """The leader: for writes, and for reads of in-memory state. The response cannot be streamed."""
    LEADER_IF_REACHABLE = auto()
    """The leader if it is reachable, since it adds in-memory data; else the receiving manager."""
    STANDALONE = auto()
    """A manager without an engine, in place of the daemon."""
    HEALTH_PORT = auto()
    """A manager, on both its API and its health port. The daemon does not forward the request."""
    METRICS_PORT = auto()
    """The daemon, on `--metrics-addr` only."""
    BUILDKIT = auto()
    """The daemon's BuildKit server: a gRPC call inside `POST /grpc`."""
    BUILD_CLIENT = auto()
    """The client of a build: a gRPC call that the daemon makes inside `POST /session`."""

    def __contains__(self, other: Self) -> bool:
        # Called several times per request; `Flag.__contains__` is five times slower.
        return other._value_ & self._value_ == other._value_


class Transfer(Enum):
    """How an operation uses its connection."""

    BUFFERED = auto()
    STREAM = auto()  # the request or the response has no bound on its size or duration
    HIJACK = auto()  # the connection carries raw bytes after the response headers


class AccessLevel(Enum):
    """The scope in which a user needs permission for an operation. Cluster admins are exempt."""

    ADMIN = auto()
    """Administrators only, since the operation gives control of the cluster or of a node."""
    CLUSTER = auto()
    """The permission is required cluster-wide."""
    TARGET = auto()
    """The permission is required in the stack that owns the object in the path."""
    FILTERED = auto()
    """Any scope suffices. The route limits its response or its effect to the user's stacks."""
    SHARED = auto()
    """Any scope suffices, since the response contains nothing that a stack owns."""
    SELF = auto()
    """No permission is needed: any known user may call it."""
    PUBLIC = auto()
    """No permission is needed, and the client need not log in."""


_FORWARDED_SERVERS = (
    Server.MANAGER | Server.MANAGER_LOCAL | Server.LEADER | Server.LEADER_IF_REACHABLE
)


class MinRelease(Struct, frozen=True):
    """The minimum release that all managers must run, and the feature name for error messages."""

    release: str
    feature: str


class Operation(Struct, frozen=True):
    """An entry in the operation table.

    name:   the operation's id in Docker's API reference, or in Skep's OpenAPI document.
    route:  the method and the path. The path's first parameter names the request's target.
    level:  the scope in which the user needs the permission `action` on `resource`.
    since:  the minimum release. Every cluster write added after the first release must set it.
    accepts_removed:  the target may name a secret or config whose current version was removed.
    """

    name: str
    route: str
    action: Action
    resource: Resource
    server: Server
    transfer: Transfer = Transfer.BUFFERED
    level: AccessLevel = AccessLevel.ADMIN
    since: MinRelease | None = None
    accepts_removed: bool = False

    @property
    def method(self) -> str:
        """The HTTP method."""
        return self.route.partition(" ")[0]

    @property
    def path(self) -> str:
        """The path, without an API version."""
        return self.route.partition(" ")[2]

    @property
    def target_kind(self) -> str:
        """The kind of object that the target names: `service` in `/services/{id}/logs`."""
        return self.path.partition("/{")[0].rpartition("/")[2].removesuffix("s")

    @property
    def is_forwarded(self) -> bool:
        """Whether the daemon forwards the operation to its manager."""
        return self.server in _FORWARDED_SERVERS

    @property
    def is_tunnelled(self) -> bool:
        """Whether a manager may send the operation to a task's node."""
        return Server.TASK_NODE in self.server

    @property
    def is_served_in_tunnels(self) -> bool:
        """Whether a node accepts the operation from a manager."""
        return self.is_tunnelled or Server.EVERY_NODE in self.server
