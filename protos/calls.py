"""The table of the managers' gRPC methods. A method without a row is refused.

A row has the method's types, callers, size limit, time-out and first release. A node calls it
through its `Link`, and a feature of the manager lists its handler.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, cast

from protos.call import Call, Callers, Method, Upload, Watch
from protos.skep.v1 import access_pb2 as access
from protos.skep.v1 import api_port_pb2 as api_port
from protos.skep.v1 import dispatcher_pb2 as dispatcher
from protos.skep.v1 import identity_pb2 as identity
from protos.skep.v1 import images_pb2 as images
from protos.skep.v1 import logs_pb2 as logs
from protos.skep.v1 import overlay_pb2 as overlay
from skep.api.types.cluster_volumes import AssignedVolume, VolumeReport
from skep.api.types.data.node_volumes import InventoryReply, InventoryReport
from skep.api.types.distribution.cluster_images import (
    FailedCopy,
    ImageGrant,
    ImageQuery,
    ImageReport,
    KeepOrders,
    ReportedImage,
    SourceQuery,
    SourceReply,
)
from skep.api.types.distribution.image_cleanup import ImageNeed, NeedQuery
from skep.api.types.monitoring import node_health
from skep.api.types.networking import wireguard_sync
from skep.api.types.networking.wireguard_sync import (
    WireGuardReport,
    WireGuardUpdate,
    WireGuardWatchRequest,
)

_EMPTY: Final = type(None)
# For the calls that every node repeats after a time-out, which would add to a busy leader's load.
_LONG_S: Final = 120.0

# fmt: off
# The session
SESSION = Watch("Dispatcher/Session", dispatcher.SessionRequest, dispatcher.SessionMessage)
CHECK_MACHINE = Call(
    "Dispatcher/CheckMachine", dispatcher.CheckMachineRequest, dispatcher.CheckMachineResponse,
    since="0.6.0", timeout_s=20.0,
)
HEARTBEAT = Call(
    "Dispatcher/Heartbeat", dispatcher.HeartbeatRequest, dispatcher.HeartbeatResponse,
    timeout_s=_LONG_S,
)
PING = Call("Dispatcher/Ping", dispatcher.PingRequest, _EMPTY, since="0.4.0", timeout_s=_LONG_S)
PAUSE = Call("Dispatcher/Pause", dispatcher.PauseRequest, _EMPTY, timeout_s=3.0)
LEAVE = Call("Dispatcher/Leave", dispatcher.NodeLeaveRequest, _EMPTY, since="0.4.0", timeout_s=5.0)
SWITCH_OVER = Call(
    "Dispatcher/SwitchOver", dispatcher.SwitchOverRequest, _EMPTY, since="0.5.0", timeout_s=20.0
)
REPORT_HEALTH = Call(
    "Dispatcher/ReportHealth", dispatcher.ReportHealthRequest, dispatcher.ReportHealthResponse,
    since="0.4.0", max_request_bytes=node_health.MAX_REPORT_BYTES,
)

# Tasks
WATCH_ASSIGNMENTS = Watch(
    "Dispatcher/Assignments", dispatcher.AssignmentsRequest, dispatcher.AssignmentsMessage
)
REPORT_TASKS = Call(
    "Dispatcher/UpdateTaskStatus", dispatcher.UpdateTaskStatusRequest, _EMPTY, timeout_s=_LONG_S
)
ISSUE_TOKEN = Call(
    "Identity/IssueToken", identity.IssueTokenRequest, identity.IssueTokenResponse, since="0.3.0"
)

# Logs, and the leader's requests for tunnels
WATCH_ORDERS = Watch("Logs/Listen", logs.LogsListenRequest, logs.LogsOrder)
PUBLISH_LOGS = Upload("Logs/Publish", logs.LogsPublishRequest, _EMPTY)
READ_LOGS = Watch("Logs/Read", logs.LogsRequest, logs.LogsPiece, callers=Callers.MANAGERS)

# Overlay networks and the gateway
WATCH_OVERLAYS = Watch("Overlay/Watch", overlay.OverlayRequest, overlay.OverlayMessage)
CONFIRM_OVERLAYS = Call("Overlay/Confirm", overlay.ConfirmRequest, _EMPTY, timeout_s=_LONG_S)
REPORT_GATEWAY = Call("Overlay/Report", overlay.ReportRequest, _EMPTY, since="0.3.0")
WAIT_SETTLED = Call("Overlay/Settled", overlay.SettledRequest, overlay.SettledResponse)
ATTACH = Call("Overlay/Attach", overlay.AttachRequest, overlay.AttachResponse, timeout_s=15.0)
KEEP_ATTACHMENTS = Call("Overlay/Keep", overlay.KeepRequest, _EMPTY, timeout_s=_LONG_S)
RENEW_KEYS = Call("Overlay/RenewKeys", overlay.RenewKeysRequest, _EMPTY)

# WireGuard
WATCH_WIREGUARD = Watch(
    "WireGuard/Watch", WireGuardWatchRequest, WireGuardUpdate,
    since="0.4.0", max_request_bytes=wireguard_sync.MAX_REPORT_BYTES,
)
REPORT_WIREGUARD = Call(
    "WireGuard/Report", WireGuardReport, _EMPTY,
    since="0.4.0", timeout_s=_LONG_S, max_request_bytes=wireguard_sync.MAX_REPORT_BYTES,
)

# The access policy, and the API's TLS port
WATCH_ACCESS = Watch("Access/Watch", access.AccessWatchRequest, access.AccessMessage, since="0.3.0")
CONFIRM_ACCESS = Call(
    "Access/Confirm", access.AccessConfirmRequest, _EMPTY, since="0.3.0", timeout_s=_LONG_S
)
SIGN_API_CERTIFICATE = Call(
    "ApiPort/Sign", api_port.ApiPortSignRequest, api_port.ApiPortSignResponse,
    since="0.4.0", timeout_s=_LONG_S,
)
REPORT_API_PORT = Call(
    "ApiPort/Report", api_port.ApiPortReportRequest, _EMPTY,
    since="0.4.0", timeout_s=_LONG_S, max_request_bytes=32 << 10,
)

# Volumes
WATCH_VOLUMES = Watch(
    "Volumes/Watch", dispatcher.VolumesWatchRequest, list[AssignedVolume], since="0.3.0"
)
REPORT_VOLUME = Call("Volumes/Report", VolumeReport, _EMPTY, since="0.3.0")
REPORT_INVENTORY = Call(
    "Volumes/ReportInventory", InventoryReport, InventoryReply, since="0.4.0", timeout_s=_LONG_S
)

# Images
REPORT_IMAGES = Call("Images/Report", ImageReport, _EMPTY, since="0.4.0", timeout_s=_LONG_S)
RESOLVE_IMAGE = Call(
    "Images/Resolve", ImageQuery, cast("type[ReportedImage | None]", ReportedImage | None),
    since="0.4.0", callers=Callers.MANAGERS,
)
LOCATE_IMAGE = Call("Images/Locate", SourceQuery, SourceReply, since="0.4.0")
LIST_IMAGE_NEEDS = Call("Images/ListNeeds", NeedQuery, list[ImageNeed], since="0.4.0")
END_PULL = Call("Images/EndPull", ImageGrant, _EMPTY, since="0.4.0")
WATCH_KEPT_IMAGES = Watch("Images/Watch", images.ImagesWatchRequest, KeepOrders, since="0.4.0")
REPORT_FAILED_COPY = Call("Images/ReportFailedCopy", FailedCopy, _EMPTY, since="0.4.0")
# fmt: on

# These methods have clients of their own, since they are called without a session.
_OTHER_METHODS: Final = (
    Method("Raft/Step", Callers.MANAGERS),
    Method("Raft/SendSnapshot", Callers.MANAGERS),
    Method("Membership/Join", Callers.MANAGERS),
    Method("Membership/Leave", Callers.MANAGERS),
    Method("Membership/Resolve", Callers.MANAGERS),
    Method("Membership/List", Callers.MANAGERS),
    Method("Control/Forward", Callers.MANAGERS),
    Method("Control/Status", Callers.MANAGERS),
    Method("History/Exchange", Callers.MANAGERS, since="0.4.0"),
    Method("Tunnel/OrderDial", Callers.MANAGERS, since="0.3.0"),
    Method("Tunnel/Connect", Callers.NODES, since="0.3.0"),
    Method("Relay/Connect", Callers.NODES, since="0.4.0"),
    Method("CA/GetRootCertificate", Callers.ANYONE),
    Method("CA/GetSourceAddress", Callers.ANYONE, since="0.4.0"),
    Method("CA/IssueNodeCertificate", Callers.ANYONE),
    Method("CA/NodeCertificateStatus", Callers.ANYONE),
    Method("CA/GetUnlockKey", Callers.MANAGERS),
    Method("CA/AdoptUnlockKey", Callers.MANAGERS, since="0.4.0"),
)

METHODS: Final[Mapping[str, Method]] = {
    row.path: row for row in (*globals().values(), *_OTHER_METHODS) if isinstance(row, Method)
}
"""All rows, by their paths."""
