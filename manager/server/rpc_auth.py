"""Authentication and authorization for the manager's gRPC server.

The interceptor sees every call. The client certificate identifies the caller; the method's row in
`protos/calls.py` lists the permitted roles. Unlisted methods are denied.

The handshake ignores dates, so they are checked here. An expired certificate may only ask for its
renewal, and whether its machine is a clone. One that is not valid yet is accepted: this machine's
clock may be the wrong one.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Protocol

import structlog

from manager.caller import CallerCertificate, current_caller, current_certificate
from manager.raft.transport.interface import NodeRemoved
from protos.call import Callers, NotAllowed
from protos.calls import CHECK_MACHINE, METHODS
from skep.pki.certificates import CertificateRole, Identity
from skep.pki.errors import BadCertificate, CertificateExpired
from skep.pki.ssl_context import get_peer_chain, get_verified_chain
from skep.pki.trust import AuthenticatedPeer, TrustStore, authenticate_peer
from skep.transport.server import ServerCall, ServerConnection

log = structlog.get_logger(__name__)

_METHODS_AFTER_EXPIRY = frozenset({"/skep.v1.CA/IssueNodeCertificate", CHECK_MACHINE.path})
_ROLES = {
    Callers.MANAGERS: frozenset({CertificateRole.MANAGER}),
    Callers.NODES: frozenset({CertificateRole.MANAGER, CertificateRole.WORKER}),
    Callers.ANYONE: frozenset(CertificateRole),
}
ROLES_BY_METHOD = {path: _ROLES[method.callers] for path, method in METHODS.items()}


class NodeLookup(Protocol):
    """In-memory lookup of the node state that authorization needs."""

    def is_removed(self, node_id: str) -> bool:
        """Whether the node was removed from the cluster, so that its certificate is revoked."""
        ...

    def is_demoted(self, node_id: str, valid_from: datetime) -> bool:
        """Whether the node has become a worker since it got a manager's certificate."""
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
        peer, method = self._verify_certificate(call.connection), call.path
        identity, is_expired = self._identify(peer), peer.is_expired(self._now())
        if is_expired and method not in _METHODS_AFTER_EXPIRY:
            raise CertificateExpired(peer.expires)
        if identity.role not in self._methods.get(method, ()):
            log.warning("rpc.refused", method=method, node_id=identity.node_id, role=identity.role)
            raise NotAllowed(f"{identity.role} may not call {method}")
        current_caller.set(identity)
        current_certificate.set(CallerCertificate(peer.key_digest, is_expired))

    def _identify(self, peer: AuthenticatedPeer) -> Identity:
        identity = peer.identity
        if identity.role is CertificateRole.JOIN:
            return identity
        if identity.cluster_id != self._cluster_id:
            raise BadCertificate("the certificate belongs to another cluster")
        if self._nodes.is_removed(identity.node_id):
            raise NodeRemoved(identity.node_id)
        is_manager = identity.role is CertificateRole.MANAGER
        if is_manager and self._nodes.is_demoted(identity.node_id, peer.valid_from):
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
