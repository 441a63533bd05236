"""The certificate roles allowed to call each gRPC method. Unlisted methods are denied."""

from __future__ import annotations

from collections.abc import Mapping

from skep.pki.certificates import CertificateRole

_MANAGERS = frozenset({CertificateRole.MANAGER})
_NODES = frozenset({CertificateRole.MANAGER, CertificateRole.WORKER})
_ALL = frozenset(CertificateRole)

ROLES_BY_METHOD: Mapping[str, frozenset[CertificateRole]] = {
    "/skep.v1.Raft/Step": _MANAGERS,
    "/skep.v1.Raft/SendSnapshot": _MANAGERS,
    "/skep.v1.Membership/Join": _MANAGERS,
    "/skep.v1.Membership/Leave": _MANAGERS,
    "/skep.v1.Membership/Resolve": _MANAGERS,
    "/skep.v1.Membership/List": _MANAGERS,
    "/skep.v1.Control/Forward": _MANAGERS,
    "/skep.v1.Control/Status": _MANAGERS,
    "/skep.v1.Dispatcher/Session": _NODES,
    "/skep.v1.Dispatcher/Heartbeat": _NODES,
    "/skep.v1.Dispatcher/Ping": _NODES,
    "/skep.v1.Dispatcher/Pause": _NODES,
    "/skep.v1.Dispatcher/Leave": _NODES,
    "/skep.v1.Dispatcher/Assignments": _NODES,
    "/skep.v1.Dispatcher/UpdateTaskStatus": _NODES,
    "/skep.v1.Dispatcher/ReportHealth": _NODES,
    "/skep.v1.Volumes/Watch": _NODES,
    "/skep.v1.Volumes/Report": _NODES,
    "/skep.v1.Volumes/ReportInventory": _NODES,
    "/skep.v1.Logs/Read": _MANAGERS,
    "/skep.v1.Logs/Listen": _NODES,
    "/skep.v1.Logs/Publish": _NODES,
    "/skep.v1.Tunnel/OrderDial": _MANAGERS,
    "/skep.v1.Tunnel/Connect": _NODES,
    "/skep.v1.Relay/Connect": _NODES,
    "/skep.v1.Overlay/Watch": _NODES,
    "/skep.v1.Overlay/Confirm": _NODES,
    "/skep.v1.Overlay/Report": _NODES,
    "/skep.v1.Overlay/Settled": _NODES,
    "/skep.v1.Overlay/Attach": _NODES,
    "/skep.v1.Overlay/Keep": _NODES,
    "/skep.v1.Overlay/RenewKeys": _NODES,
    "/skep.v1.Access/Watch": _NODES,
    "/skep.v1.Access/Confirm": _NODES,
    "/skep.v1.Identity/IssueToken": _NODES,
    "/skep.v1.CA/GetRootCertificate": _ALL,
    "/skep.v1.CA/GetSourceAddress": _ALL,
    "/skep.v1.CA/IssueNodeCertificate": _ALL,
    "/skep.v1.CA/NodeCertificateStatus": _ALL,
    "/skep.v1.CA/GetUnlockKey": _MANAGERS,
    "/skep.v1.CA/AdoptUnlockKey": _MANAGERS,
}
"""Full method name → the roles that may call it."""
