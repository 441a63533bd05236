"""The gRPC server's TLS configuration; hot reloading of its certificate, roots and join tokens."""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from datetime import datetime

import structlog

from manager.ca.core.signer import trusted_roots
from manager.ca.core.tokens import list_join_tokens
from manager.ca.dates import RedatedCredentials
from manager.server.rpc_auth import AuthInterceptor
from manager.state.core.errors import LaggedBehind
from manager.state.core.swarm_spec import DEFAULT_CERT_EXPIRY_NS
from manager.state.core.tables import CLUSTERS
from manager.state.core.watch import WatchFilter
from manager.state.directory import StateDirectory
from manager.state.objects.node import Node
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import SkepError
from skep.api.types.nodes import NodeRole
from skep.pki.certificates import Identity, load_certificate, load_chain
from skep.pki.channels import Credentials
from skep.pki.join import derive_join_ca
from skep.pki.manager_channel import PrepareChannels
from skep.pki.ssl_context import create_cluster_context, load_credentials
from skep.pki.tokens import parse_join_token
from skep.pki.trust import TrustStore
from skep.process.clock import Clock, compute_poll_delay_s, read_datetime
from skep.transport.channel import Channel
from skep.transport.listener import URGENT_PROTOCOL

log = structlog.get_logger(__name__)

_POLL_INTERVAL_S = 1.0
_X509_V_FLAG_NO_CHECK_TIME = 0x200000  # OpenSSL's flag, for which `ssl` has no name
# A certificate is valid from an hour before it is signed, and is stored right afterwards.
_STORED_WITHIN_S = 3600 + 300


class ServerTLS:
    """The gRPC server's certificate and trusted roots. Clients must present a trusted certificate.

    Established connections stay open, and `rpc_auth.py` checks their calls against the current
    roots.
    """

    def __init__(self, credentials: Credentials, trust: TrustStore) -> None:
        self._context = _build_context(credentials, trust)

    def get_context(self) -> ssl.SSLContext:
        """Return the configuration for a new connection."""
        return self._context

    def update(self, credentials: Credentials, trust: TrustStore) -> None:
        """Use this certificate and these roots from the next handshake on."""
        self._context = _build_context(credentials, trust)


def _build_context(credentials: Credentials, trust: TrustStore) -> ssl.SSLContext:
    """Build the configuration. The served chain includes the root certificates.

    A joining node looks in the chain for the root whose digest is in its join token.
    """
    context = create_cluster_context(is_server=True)
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= _X509_V_FLAG_NO_CHECK_TIME  # `rpc_auth.py` checks the dates
    context.num_tickets = 0  # a resumed session would skip certificate verification
    context.load_verify_locations(cadata=trust.bundle().decode())
    load_credentials(context, replace(credentials, chain=credentials.chain + trust.roots_pem()))
    return context


class TlsState:
    """The manager's current credentials and trust store; `run` keeps them up to date.

    The agent renews the certificate on disk; roots and tokens come from the cluster. While that
    certificate's dates exclude the present, the manager uses a copy with other dates.
    """

    def __init__(
        self,
        identity: Identity,
        credentials: Credentials,
        state: StateDirectory,
        store: ReplicatedStore,
        on_change: Callable[[], Awaitable[None]],
        prepare_channels: PrepareChannels,
        clock: Clock,
        redated: RedatedCredentials,
    ) -> None:
        self._redated = redated
        self._prepare_channels = prepare_channels
        self._state = state
        self._store = store
        self._on_change = on_change
        self._credentials = self._stored_credentials = credentials
        self._loaded_version = self._file_version()
        self._trust_inputs: tuple[list[bytes], list[str]] | None = None
        self._trust = self._build_trust()
        self._open_channel = prepare_channels(credentials, [URGENT_PROTOCOL])
        self.tls = ServerTLS(credentials, self._trust)
        self.interceptor = AuthInterceptor(
            identity.cluster_id,
            StoreNodeLookup(store),
            self._trust,
            # If either clock is far ahead, the nodes must still be able to say so.
            now=lambda: min(read_datetime(clock), read_datetime(store.clock)),
        )

    def open_channel(self, address: str) -> Channel:
        """Return a channel to another manager, with the current certificate."""
        return self._open_channel(address)

    @property
    def credentials(self) -> Credentials:
        """The current certificate and its key."""
        return self._credentials

    @property
    def trust(self) -> TrustStore:
        """The issuers whose certificates a client may present."""
        return self._trust

    async def run(self) -> None:
        """Reload the certificate and the trust store when they change, until cancelled."""
        while True:
            with suppress(LaggedBehind), self._store.watch(WatchFilter(CLUSTERS)) as changes:
                while True:
                    await self._refresh()
                    delay_s = compute_poll_delay_s(self._store.clock, _POLL_INTERVAL_S)
                    await changes.wait_for_change(delay_s)

    async def _refresh(self) -> None:
        version = self._file_version()
        previous = self._credentials
        if version != self._loaded_version:
            try:
                self._stored_credentials = await self._state.credentials()
            except SkepError as error:
                log.warning("certificate.unreadable", reason=error.message)
                return
            self._loaded_version = version
        self._credentials = await self._redated.choose(self._store.view(), self._stored_credentials)
        if is_renewed := self._credentials is not previous:
            self._open_channel = self._prepare_channels(self._credentials, [URGENT_PROTOCOL])
            log.info("certificate.taken_over")
        trust = self._build_trust()
        if is_renewed or trust is not self._trust:
            self._trust = trust
            self.tls.update(self._credentials, trust)
            self.interceptor.set_trust(trust)
            await self._on_change()

    def _file_version(self) -> tuple[int, ...]:
        try:
            return self._state.certificates.version()
        except FileNotFoundError:
            return ()

    def _build_trust(self) -> TrustStore:
        """Build the trust store from the certificate files, the cluster's roots and join tokens.

        The result is cached until one of these changes, because deriving a join token's CA
        produces a different certificate each time.
        """
        cluster = next(iter(self._store.view().clusters), None)
        pems, tokens = [self._credentials.roots], []
        if cluster is not None:
            pems += [pem.encode() for pem in trusted_roots(cluster.root)]
            tokens = list(list_join_tokens(cluster.root))
        if (pems, tokens) != self._trust_inputs:
            self._trust_inputs = (pems, tokens)
            roots = dict.fromkeys(root for pem in pems for root in load_chain(pem))
            token_cas = [derive_join_ca(parse_join_token(token)) for token in tokens]
            self._cached_trust = TrustStore(tuple(roots), tuple(token_cas))
        return self._cached_trust


class StoreNodeLookup:
    """Implements `NodeLookup` with the store."""

    def __init__(self, store: ReplicatedStore) -> None:
        self._store = store

    def is_removed(self, node_id: str) -> bool:
        """Whether the node was removed from the cluster."""
        clusters = self._store.view().clusters.scan()
        return any(node_id in cluster.removed_nodes for cluster in clusters)

    def is_demoted(self, node_id: str, valid_from: datetime) -> bool:
        """Whether the node is a worker, and the store knows of a certificate at least this new.

        A newer certificate shows that this manager has missed a promotion. It must accept the node,
        which may be the leader, and so its only source of that change. A wrong clock may have
        dated either certificate, so the time of the last log entry counts too.

        An unknown node is new, unless its certificate is so old that its revocation may have been
        dropped: it is then a removed manager that has redated its certificate.
        """
        node: Node | None = self._store.view().nodes.get(node_id)
        if node is not None and node.role is not NodeRole.WORKER:
            return False
        clock, start_s = self._store.clock, valid_from.timestamp()
        now_s = clock.wall_ns() / 1e9
        latest_s = now_s + _STORED_WITHIN_S
        last_entry_s = clock.last_entry_ns / 1e9
        if node is None:
            return start_s + DEFAULT_CERT_EXPIRY_NS / 1e9 < last_entry_s <= latest_s
        if not (last := node.certificate.certificate):
            return True
        if start_s > now_s or start_s + _STORED_WITHIN_S < last_entry_s <= latest_s:
            return True  # it is postdated, or the log has passed the time of its promotion
        return valid_from <= load_certificate(last).not_valid_before_utc
