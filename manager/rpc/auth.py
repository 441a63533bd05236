"""Authentication, authorization and error mapping for the manager's gRPC server.

The interceptor sees every call. The client certificate identifies the caller; the method's row in
`roles.ROLES_BY_METHOD` lists the permitted roles. A SkepError becomes a status, which
`protos.errors.translate_rpc_errors` converts back at the caller.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import aclosing
from contextvars import ContextVar
from datetime import UTC, datetime
from typing import Any, Protocol, TypeAlias, cast

import grpc
import grpc.aio
import structlog

from api.errors import Forbidden, SkepError
from manager.ports.transport import NodeRemoved
from manager.rpc.roles import ROLES_BY_METHOD
from pki.certificates import CertificateRole, Identity
from pki.errors import BadCertificate
from pki.trust import AuthenticatedPeer, TrustStore, authenticate_peer
from protos.errors import to_status_code, to_status_details, to_trailing_metadata

log = structlog.get_logger(__name__)

_PEER_CACHE_SIZE = 4096  # a full cache takes a few MB
_caller: ContextVar[Identity] = ContextVar("caller")

_Handler: TypeAlias = "grpc.RpcMethodHandler[Any, Any]"


class NotAllowed(Forbidden):
    """The caller's role may not call the method."""


class NodeLookup(Protocol):
    """The state of nodes that authorization needs, read from memory."""

    def is_removed(self, node_id: str) -> bool:
        """Whether the node was removed from the cluster, so that its certificate is revoked."""
        ...

    def is_worker(self, node_id: str) -> bool:
        """Whether the node is known to be a worker, whatever its certificate says."""
        ...


def caller() -> Identity:
    """Return the identity of the current RPC's client; JOINING_IDENTITY for a joining node."""
    return _caller.get()


class AuthInterceptor(grpc.aio.ServerInterceptor):  # type: ignore[type-arg]  # generic only in stubs
    """Authenticates and authorizes every call. Streaming handlers must be async generators."""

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
        self._peers: dict[tuple[bytes, bytes], AuthenticatedPeer] = {}
        self._handlers: dict[str, _Handler] = {}

    def set_trust(self, trust: TrustStore) -> None:
        """Check all further calls against these roots and tokens, even on open connections."""
        self._trust = trust
        self._peers.clear()

    async def intercept_service(
        self,
        continuation: Callable[[grpc.HandlerCallDetails], Awaitable[_Handler]],
        handler_call_details: grpc.HandlerCallDetails,
    ) -> _Handler:
        """Return the method's handler, wrapped in the authorization check."""
        handler = await continuation(handler_call_details)
        if handler is None:
            return handler  # no such method: the library returns UNIMPLEMENTED
        method = handler_call_details.method
        wrapped = self._handlers.get(method)
        if wrapped is None:
            wrapped = self._handlers[method] = self._wrap(handler, method)
        return wrapped

    def identify(self, context: grpc.aio.ServicerContext[Any, Any], method: str) -> Identity:
        """Authenticate the caller, check that its role may call `method`, and return its identity.

        Errors:  Unauthenticated, Forbidden.
        """
        identity = self._authenticate(context)
        if identity.role not in self._methods.get(method, frozenset()):
            log.warning("rpc.refused", method=method, node_id=identity.node_id, role=identity.role)
            raise NotAllowed(f"{identity.role} may not call {method}")
        return identity

    def _authenticate(self, context: grpc.aio.ServicerContext[Any, Any]) -> Identity:
        auth_context = context.auth_context()
        pem, chain = (
            _get_auth_property(auth_context, "x509_pem_cert"),
            _get_auth_property(auth_context, "x509_pem_cert_chain"),
        )
        if not pem:
            raise BadCertificate("the connection shows no certificate")
        peer = self._verify_certificate(pem, chain)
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

    def _verify_certificate(self, pem: bytes, chain: bytes) -> AuthenticatedPeer:
        peer = self._peers.get((pem, chain))
        if peer is None:
            peer = authenticate_peer(pem, chain, self._trust)
            if len(self._peers) >= _PEER_CACHE_SIZE:
                self._peers.clear()
            self._peers[pem, chain] = peer
        return peer

    def _wrap(self, handler: _Handler, method: str) -> _Handler:
        """Return a handler of the same kind that checks the caller first."""
        call = cast("Callable[[Any, Any], Any]", _get_handler_function(handler))

        async def unary(request: Any, context: Any) -> Any:
            try:
                _caller.set(self.identify(context, method))
                return await call(request, context)
            except SkepError as error:
                await _abort(context, error)

        async def streaming(request: Any, context: Any) -> AsyncIterator[Any]:
            try:
                _caller.set(self.identify(context, method))
                async with aclosing(call(request, context)) as responses:
                    async for response in responses:
                        yield response
            except SkepError as error:
                await _abort(context, error)

        behaviour = streaming if handler.response_streaming else unary
        return _HANDLER_FACTORIES[handler.request_streaming, handler.response_streaming](
            behaviour, handler.request_deserializer, handler.response_serializer
        )


async def _abort(context: grpc.aio.ServicerContext[Any, Any], error: SkepError) -> None:
    await context.abort(
        to_status_code(error), to_status_details(error), to_trailing_metadata(error)
    )


_HANDLER_FACTORIES: Mapping[tuple[bool, bool], Callable[..., _Handler]] = {
    (False, False): grpc.unary_unary_rpc_method_handler,
    (False, True): grpc.unary_stream_rpc_method_handler,
    (True, False): grpc.stream_unary_rpc_method_handler,
    (True, True): grpc.stream_stream_rpc_method_handler,
}


def _get_auth_property(auth_context: Mapping[str, Iterable[bytes]], key: str) -> bytes:
    return b"".join(auth_context.get(key, ()))


def _get_handler_function(handler: _Handler) -> object:
    """Return the function behind a handler; exactly one of its four kinds is set."""
    return (
        handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream
    )
