"""Sign the nodes' server certificates, keep their reports, and replace the CAs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from manager.api_port.authorities import create_authorities, sign_server_certificate
from manager.api_port.core.names import list_withheld_names
from manager.api_port.core.status import build_status
from manager.dispatcher.agent_sessions import AgentSessions
from manager.raft.proposals import NotLeader
from manager.routing.env import ClusterEnv
from manager.state.core.transaction import Transaction
from manager.state.interface import Store
from manager.state.queries.api_port import build_order, list_server_names
from manager.state.refs import get_cluster
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import Conflict
from skep.api.labels.table.api_port import TLS, TLS_NAMES
from skep.api.types.auth.api_port import ApiPortReport, ApiPortStatus, SignedCertificate
from skep.pki.certificates import verify_csr
from skep.process.printable import sanitize_line

_MAX_MESSAGE_CHARS: Final = 600


class ApiPorts:
    """The leader's side of the nodes' ports, for one term. A report ends with its session."""

    def __init__(self, store: ReplicatedStore, sessions: AgentSessions) -> None:
        self._store = store
        self._sessions = sessions
        self._session_ids: dict[str, str] = {}
        self.reports: dict[str, ApiPortReport] = {}

    async def sign(self, node_id: str, session_id: str, csr: bytes) -> SignedCertificate:
        """Sign a node's certificate. Errors: NoSession, and those of `issue_certificate`."""
        self._sessions.attach(node_id, session_id)
        now_ns = self._store.clock.read_signing_time_ns(self._store.view())
        return await issue_certificate(self._store, node_id, csr, now_ns)

    def record(self, node_id: str, session_id: str, report: ApiPortReport | None) -> None:
        """Replace a node's report; None means that its port is closed. Errors: NoSession."""
        is_attached = self._session_ids.get(node_id) == session_id
        on_end = None if is_attached else lambda _: self._forget(node_id)
        self._sessions.attach(node_id, session_id, on_end)
        self._session_ids[node_id] = session_id
        if report is None:
            self.reports.pop(node_id, None)
            return
        view = self._store.view()
        # Clients connect to these names, so a node must not add any.
        allowed = list_server_names(get_cluster(view.clusters), view.nodes.require(node_id))
        self.reports[node_id] = replace(
            report,
            message=sanitize_line(report.message, _MAX_MESSAGE_CHARS),
            names=tuple(name for name in allowed if name in report.names),
        )

    def _forget(self, node_id: str) -> None:
        self._session_ids.pop(node_id, None)
        self.reports.pop(node_id, None)


@dataclass(frozen=True, kw_only=True)
class ApiPortEnv(ClusterEnv):
    """A `ClusterEnv` that, on the leader, knows the nodes' reports about their ports."""

    api_ports: Callable[[], ApiPorts | None] = lambda: None


def inspect_ports(env: ApiPortEnv) -> ApiPortStatus:
    """Return the settings and the nodes' states. Errors: NotLeader."""
    if (ports := env.api_ports()) is None:
        raise NotLeader
    return build_status(env.store.view(), ports.reports, env.rights)


async def issue_certificate(
    store: Store, node_id: str, csr: bytes, now_ns: int
) -> SignedCertificate:
    """Sign a certificate for the key in a CSR. The first call creates the CAs.

    Errors:  BadSigningRequest; Conflict if the node should serve no port, or has no usable name.
    """
    key, view = verify_csr(csr), await store.read_current()
    cluster = get_cluster(view.clusters)
    if cluster.api_authorities is None and TLS.read(cluster.spec.Labels):
        await store.update(_create_missing_authorities)
        view = store.view()
        cluster = get_cluster(view.clusters)
    node, authorities = view.nodes.require(node_id), cluster.api_authorities
    if authorities is None or (order := build_order(cluster, node)) is None:
        raise Conflict("the cluster has no TLS port on this node")
    withheld = list_withheld_names(cluster, node, view.nodes.scan())
    names = tuple(name for name in list_server_names(cluster, node) if name not in withheld)
    if not names:
        raise Conflict(
            "other nodes have its host name and its address: give it a name with "
            f"`docker node update --label-add {TLS_NAMES}=NAME {node.id}`"
        )
    authority = authorities.managers if order.is_manager else authorities.workers
    return SignedCertificate(
        certificate=sign_server_certificate(authority, key, node_id, names, now_ns),
        authority=authority.certificate,
        revision=order.revision,
        is_manager=order.is_manager,
        names=names,
        withheld_names=withheld,
    )


async def rotate_authorities(env: ApiPortEnv) -> ApiPortStatus:
    """Replace both CAs at once; the nodes then ask for new certificates."""
    await env.store.update(_replace_authorities)
    return inspect_ports(env)


def _create_missing_authorities(tx: Transaction) -> None:
    if get_cluster(tx.clusters).api_authorities is None:
        _replace_authorities(tx)


def _replace_authorities(tx: Transaction) -> None:
    cluster = get_cluster(tx.clusters)
    tx.clusters.update(replace(cluster, api_authorities=create_authorities(tx.now_ns)))
