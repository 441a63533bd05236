"""Authentication and authorization for the manager's gRPC server.

The interceptor sees every call. The client certificate identifies the caller; the method's row in
`ROLES_BY_METHOD` lists the permitted roles. Unlisted methods are denied.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Protocol

import structlog

from manager.caller import current_caller
from manager.raft.transport.interface import NodeRemoved
from skep.api.errors import Forbidden
from skep.pki.certificates import CertificateRole, Identity
from skep.pki.errors import BadCertificate
from skep.pki.ssl_context import get_peer_chain, get_verified_chain
from skep.pki.trust import AuthenticatedPeer, TrustStore, authenticate_peer
from skep.transport.server import ServerCall, ServerConnection

log = structlog.get_logger(__name__)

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
    "/skep.v1.History/Exchange": _MANAGERS,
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
    "/skep.v1.Images/Report": _NODES,
    "/skep.v1.Images/Resolve": _MANAGERS,
    "/skep.v1.Images/Locate": _NODES,
    "/skep.v1.Images/ListNeeds": _NODES,
    "/skep.v1.Images/EndPull": _NODES,
    "/skep.v1.Images/Watch": _NODES,
    "/skep.v1.Images/ReportFailedCopy": _NODES,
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
    "/skep.v1.WireGuard/Watch": _NODES,
    "/skep.v1.WireGuard/Report": _NODES,
    "/skep.v1.Access/Watch": _NODES,
    "/skep.v1.Access/Confirm": _NODES,
    "/skep.v1.ApiPort/Sign": _NODES,
    "/skep.v1.ApiPort/Report": _NODES,
    "/skep.v1.Identity/IssueToken": _NODES,
    "/skep.v1.CA/GetRootCertificate": _ALL,
    "/skep.v1.CA/GetSourceAddress": _ALL,
    "/skep.v1.CA/IssueNodeCertificate": _ALL,
    "/skep.v1.CA/NodeCertificateStatus": _ALL,
    "/skep.v1.CA/GetUnlockKey": _MANAGERS,
    "/skep.v1.CA/AdoptUnlockKey": _MANAGERS,
}
"""Full method name → the roles that may call it."""


class NotAllowed(Forbidden):
    """The caller's role may not call the method."""


class NodeLookup(Protocol):
    """In-memory lookup of the node state that authorization needs."""

    def is_removed(self, node_id: str) -> bool:
        """Whether the node was removed from the cluster, so that its certificate is revoked."""
        ...

    def is_worker(self, node_id: str) -> bool:
        """Whether the node is known to be a worker, whatever its certificate says."""
        ...


class AuthInterceptor:
    """Authenticates and authorizes every call."""

    def __init__(
        self,
        cluster_id: str,
        nodes: NodeLookup,
        trust: TrustStore,
        methods: Mapping[str, frozenset[CertificateRole]] = ROLES_BY_METHOD,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        self._cluster_id = cluster_id
        self._nodes = nodes
        self._trust = trust
        self._methods = methods
        self._now = now

    def set_trust(self, trust: TrustStore) -> None:
        """Check all further calls against these roots and tokens, even on open connections."""
        self._trust = trust

    def intercept(self, call: ServerCall) -> None:
        """Check that the caller's role may call the method, and set `current_caller`.

        Errors:  Unauthenticated, Forbidden.
        """
        identity, method = self._authenticate(call.connection), call.path
        if identity.role not in self._methods.get(method, ()):
            log.warning("rpc.refused", method=method, node_id=identity.node_id, role=identity.role)
            raise NotAllowed(f"{identity.role} may not call {method}")
        current_caller.set(identity)

    def _authenticate(self, connection: ServerConnection) -> Identity:
        peer = self._verify_certificate(connection)
        if peer.is_expired(self._now()):
            raise BadCertificate("the certificate has expired")
        identity = peer.identity
        if identity.role is CertificateRole.JOIN:
            return identity
        if identity.cluster_id != self._cluster_id:
            raise BadCertificate("the certificate is of another cluster")
        if self._nodes.is_removed(identity.node_id):
            raise NodeRemoved(identity.node_id)
        if identity.role is CertificateRole.MANAGER and self._nodes.is_worker(identity.node_id):
            return Identity(identity.node_id, CertificateRole.WORKER, identity.cluster_id)
        return identity

    def _verify_certificate(self, connection: ServerConnection) -> AuthenticatedPeer:
        """Return the connection's peer, cached until the trust store is replaced."""
        trust, peer = connection.peer or (None, None)
        if peer is None or trust is not self._trust:
            socket = connection.socket
            peer = authenticate_peer(
                get_peer_chain(socket), self._trust, get_verified_chain(socket)
            )
            connection.peer = (self._trust, peer)
        return peer
