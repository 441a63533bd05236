"""The API operations that a browser may call through the dashboard."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import quote, unquote

from msgspec import Struct

from skep.api.access.operation import Operation, Transfer
from skep.api.access.table import find_operation
from skep.api.errors import Forbidden, InvalidArgument
from skep.dashboard.core.routes import API_PREFIX

MAX_BODY_BYTES: Final = 4 << 20
"""Maximum size of a request body. The largest body is a service spec."""

# fmt: off
ALLOWED_OPERATIONS: Final = frozenset({
    "WhoAmI", "CanI", "ScopeList", "AuditSearch",
    "ClusterOverview", "ClusterStatus", "ClusterEventStream", "ClusterSummary",
    "NodeSummaryList", "NodeStatsList", "NodeInspect", "NodeUpdate",
    "NodeDrain", "NodeDrainInspect", "NodeDrainPlan",
    "StackSummaryList", "StackInspect", "StackLogs", "StackHistory", "StackDiff", "StackRollback",
    "ServiceSummaryList", "ServiceStatsList", "ServiceInspect", "ServiceUpdate", "ServiceLogLines",
    "ServiceVolumeList", "RevisionList", "ServiceDiff", "RevisionRollback",
    "StackRollbackPlan", "RevisionRollbackPlan", "JobRunStart", "GatewayLogs",
    "RolloutList", "RolloutInspect", "RolloutHistory", "RolloutSeries", "RolloutControl",
    "TaskSummaryList", "TaskStatsList", "ClusterVolumeList", "VolumeOperationList",
    "SecretSummaryList", "SecretVersions", "SecretRotation",
    "SecretPlan", "SecretRotate", "SecretRollback",
    "ContainerExec", "ExecStart", "ExecResize", "ExecInspect",
})
# fmt: on

_TARGET = re.compile(r"[!\"$-~]*")  # printable ASCII without space and "#"


class ApiCall(Struct, frozen=True):
    """A request to forward to the API. `operation` determines the HTTP method."""

    operation: Operation
    path: str
    """The decoded path, without the dashboard's prefix."""
    query: str
    """The encoded query."""

    @property
    def raw_path(self) -> str:
        """The path, re-encoded so that the API parses it exactly as the dashboard did."""
        return quote(self.path)

    @property
    def target(self) -> str:
        """The encoded path and query."""
        return f"{self.raw_path}?{self.query}" if self.query else self.raw_path


def resolve_call(method: str, raw_path: str, query: str) -> ApiCall:
    """Map a request under /dashboard/api to an API call. Errors: Forbidden, InvalidArgument."""
    call = _resolve(method, raw_path, query)
    if call.operation.transfer is not Transfer.BUFFERED:
        raise InvalidArgument(f"{call.operation.name} is a stream: open it as a WebSocket")
    return call


def resolve_stream(raw_path: str, query: str) -> ApiCall:
    """Map a WebSocket under /dashboard/api to an API call. Errors: Forbidden, InvalidArgument."""
    is_exec = raw_path.startswith(f"{API_PREFIX}/exec/")
    call = _resolve("POST" if is_exec else "GET", raw_path, query)
    if call.operation.transfer is Transfer.BUFFERED:
        raise InvalidArgument(f"{call.operation.name} is not a stream: send a plain request")
    return call


def _resolve(method: str, raw_path: str, query: str) -> ApiCall:
    if not _TARGET.fullmatch(raw_path + query):
        raise InvalidArgument("the address contains a character that needs percent-encoding")
    path = unquote(raw_path.removeprefix(API_PREFIX))
    # A proxy in front of the API may normalize such a path into that of another operation.
    if not path.isprintable() or {"", ".", ".."}.intersection(path.split("/")[1:]):
        raise InvalidArgument("the path has an empty, relative or unprintable segment")
    match = find_operation(method, path)
    if match is None or match[0].name not in ALLOWED_OPERATIONS:
        raise Forbidden(f"{method[:20]} {path[:200]} is not available through the dashboard")
    return ApiCall(match[0], path, query)
