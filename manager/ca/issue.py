"""Sign, issue and renew the certificates of nodes, and look up a node's last certificate."""

from __future__ import annotations

from dataclasses import dataclass

from msgspec.structs import replace

from manager.ca.core.signer import find_external_cas, get_signer, trusted_roots
from manager.ca.core.tokens import verify_join_token
from manager.ca.dates import compute_min_validity_ns
from manager.ca.issuer import ExternalIssuer, Issuer
from manager.nodes.core.roles import choose_certificate_role
from manager.nodes.core.validate import check_availability
from manager.routing.env import ClusterEnv
from manager.state.core.query import View
from manager.state.core.swarm_spec import DEFAULT_CERT_EXPIRY_NS
from manager.state.core.tables import request_key
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster, RootCA
from manager.state.objects.node import IssuanceState, Node, NodeCertificate
from manager.state.refs import get_cluster
from manager.unlock.interface import Autolock
from skep.api.errors import Forbidden
from skep.api.ids import new_object_id
from skep.api.types.nodes import NodeAvailability, NodeRole, NodeSpec
from skep.api.types.swarm import CAConfig
from skep.pki.certificates import CertificateRole, Identity, verify_csr

CERTIFICATE_ROLES = {
    NodeRole.MANAGER: CertificateRole.MANAGER,
    NodeRole.WORKER: CertificateRole.WORKER,
}


async def sign(
    issuer: Issuer,
    external_issuer: ExternalIssuer,
    root: RootCA,
    config: CAConfig,
    csr: bytes,
    identity: Identity,
) -> bytes:
    """Sign a CSR for the given identity; return the PEM chain.

    Uses the external CAs configured for the signing root, if any, and otherwise the root's key.
    Errors:  BadSigningRequest; ExternalIssuerFailed.
    """
    signer = get_signer(root)
    external_cas = find_external_cas(signer.certificate, config.ExternalCAs, root.certificate)
    if external_cas or not signer.key:
        chain = await external_issuer.issue(external_cas, signer.certificate, csr, identity)
        return chain + signer.cross_signed.encode()
    validity_ns = config.NodeCertExpiry or DEFAULT_CERT_EXPIRY_NS
    return issuer.issue(signer, csr, identity, validity_ns)


def roots_pem(root: RootCA) -> bytes:
    """Return the trusted root certificates in PEM, with the signing root last."""
    return "".join(trusted_roots(root)).encode()


class NotOwnCertificate(Forbidden):
    """Nodes may request only their own certificate."""

    def __init__(self) -> None:
        super().__init__("a node may request only its own certificate")


@dataclass(frozen=True, slots=True)
class CertificateStatus:
    """The last certificate issued, and whether the node should renew it now."""

    issued: NodeCertificateChain
    needs_renewal: bool


@dataclass(frozen=True, kw_only=True)
class CaEnv(ClusterEnv):
    """A `ClusterEnv` with the certificate authorities and autolock."""

    issuer: Issuer
    external_issuer: ExternalIssuer
    autolock: Autolock


class NotAMember(Forbidden):
    """The certificate's node does not belong to the cluster, or was removed."""

    def __init__(self, node_id: str) -> None:
        super().__init__(f"node {node_id} is not a member of this cluster any more")


@dataclass(frozen=True, slots=True)
class NodeCertificateChain:
    """A node's certificate chain in PEM, and the trusted roots."""

    node_id: str
    role: CertificateRole
    chain: bytes
    roots: bytes


async def admit_node(env: CaEnv, csr: bytes, token: str, availability: str) -> NodeCertificateChain:
    """Create a node for a join request; return its certificate, with the join token's role.

    A retry with the same CSR gets the same node, since the first response may have been lost.
    Errors:  InvalidJoinToken, BadSigningRequest, InvalidArgument, ExternalIssuerFailed.
    """
    view = env.store.view()
    cluster = get_cluster(view.clusters)
    role = verify_join_token(token, cluster.root, env.store.now_ns())
    verify_csr(csr)  # only to reject an invalid CSR
    if (existing := _find_node_by_csr(view, csr)) is not None:
        return await renew_certificate(env, csr, existing.id, holds_manager_certificate=False)
    availability = availability.lower() or NodeAvailability.ACTIVE.value
    check_availability(availability)
    node_id = new_object_id()
    chain = await _sign_for_node(env, cluster, csr, node_id, role)
    node = Node(
        id=node_id,
        spec=NodeSpec(Role=role.value, Availability=availability),
        role=role,
        certificate=_build_certificate_record(role, csr, chain),
    )

    def change(tx: Transaction) -> Cluster:
        current = get_cluster(tx.clusters)
        verify_join_token(token, current.root, tx.now_ns)  # it may have been rotated meanwhile
        tx.nodes.create(node)
        return current

    current = await env.store.update(change)
    return NodeCertificateChain(node_id, CERTIFICATE_ROLES[role], chain, roots_pem(current.root))


async def renew_certificate(
    env: CaEnv, csr: bytes, node_id: str, *, holds_manager_certificate: bool
) -> NodeCertificateChain:
    """Issue a new certificate to an existing node, with the role that is due to it.

    Errors:  NotAMember, BadSigningRequest, ExternalIssuerFailed.
    """
    view = env.store.view()
    cluster = get_cluster(view.clusters)
    existing = view.nodes.get(node_id)
    if existing is None:
        raise NotAMember(node_id)
    role = choose_certificate_role(existing, holds_manager_certificate=holds_manager_certificate)
    min_validity_ns = compute_min_validity_ns(existing, env.store.now_ns())
    chain = await _sign_for_node(env, cluster, csr, node_id, role, min_validity_ns)

    def change(tx: Transaction) -> Cluster:
        node = tx.nodes.get(node_id)
        if node is None:
            raise NotAMember(node_id)
        tx.nodes.update(replace(node, certificate=_build_certificate_record(role, csr, chain)))
        return get_cluster(tx.clusters)

    current = await env.store.update(change)
    return NodeCertificateChain(node_id, CERTIFICATE_ROLES[role], chain, roots_pem(current.root))


def get_certificate_status(
    env: ClusterEnv, caller: Identity, node_id: str, csr: bytes
) -> CertificateStatus:
    """Return the last certificate issued to a node; an empty `node_id` means the caller's node.

    Managers may query any node. A joining node identifies itself by its CSR.
    Errors:  NotAMember, NotOwnCertificate.
    """
    view = env.store.view()
    node_id = node_id or caller.node_id
    node = view.nodes.get(node_id)
    is_own_node = caller.role is not CertificateRole.JOIN and caller.node_id == node_id
    has_matching_csr = node is not None and bool(csr) and csr == node.certificate.request
    if caller.role is not CertificateRole.MANAGER and not is_own_node and not has_matching_csr:
        raise NotOwnCertificate
    if node is None:
        raise NotAMember(node_id)
    roots = roots_pem(get_cluster(view.clusters).root)
    issued = NodeCertificateChain(
        node_id, CERTIFICATE_ROLES[node.certificate.role], node.certificate.certificate, roots
    )
    return CertificateStatus(issued, node.certificate.state is IssuanceState.RENEW)


async def _sign_for_node(
    env: CaEnv, cluster: Cluster, csr: bytes, node_id: str, role: NodeRole, min_validity_ns: int = 0
) -> bytes:
    identity = Identity(node_id, CERTIFICATE_ROLES[role], cluster.id)
    config = cluster.spec.CAConfig
    if min_validity_ns > (config.NodeCertExpiry or DEFAULT_CERT_EXPIRY_NS):
        config = replace(config, NodeCertExpiry=min_validity_ns)
    return await sign(env.issuer, env.external_issuer, cluster.root, config, csr, identity)


def _build_certificate_record(role: NodeRole, csr: bytes, chain: bytes) -> NodeCertificate:
    return NodeCertificate(role=role, state=IssuanceState.ISSUED, request=csr, certificate=chain)


def _find_node_by_csr(view: View, csr: bytes) -> Node | None:
    """Return the node whose certificate was issued for this CSR."""
    nodes = view.nodes.by(request=request_key(csr))
    return next((node for node in nodes if node.certificate.request == csr), None)
