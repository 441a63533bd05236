"""Look up the last certificate issued to a node, for the `NodeCertificateStatus` RPC."""

from __future__ import annotations

from dataclasses import dataclass

from manager.ca.issue import CERTIFICATE_ROLES, NodeCertificateChain, NotAMember
from manager.ca.sign import roots_pem
from manager.routing.env import ClusterEnv
from manager.state.cluster_object import get_cluster
from manager.state.objects.node import IssuanceState
from skep.api.errors import Forbidden
from skep.pki.certificates import CertificateRole, Identity


class NotYours(Forbidden):
    """Nodes may request only their own certificate."""

    def __init__(self) -> None:
        super().__init__("a node may request only its own certificate")


@dataclass(frozen=True, slots=True)
class CertificateStatus:
    """The last certificate issued, and whether the node should renew it now."""

    issued: NodeCertificateChain
    needs_renewal: bool


def get_certificate_status(
    env: ClusterEnv, caller: Identity, node_id: str, csr: bytes
) -> CertificateStatus:
    """Return the last certificate issued to a node; an empty `node_id` means the caller's node.

    Managers may query any node. A joining node identifies itself by its CSR.
    Errors:  NotAMember, NotYours.
    """
    view = env.store.view()
    node_id = node_id or caller.node_id
    node = view.nodes.get(node_id)
    is_own_node = caller.role is not CertificateRole.JOIN and caller.node_id == node_id
    has_matching_csr = node is not None and bool(csr) and csr == node.certificate.request
    if caller.role is not CertificateRole.MANAGER and not is_own_node and not has_matching_csr:
        raise NotYours
    if node is None:
        raise NotAMember(node_id)
    roots = roots_pem(get_cluster(view.clusters).root)
    issued = NodeCertificateChain(
        node_id, CERTIFICATE_ROLES[node.certificate.role], node.certificate.certificate, roots
    )
    return CertificateStatus(issued, node.certificate.state is IssuanceState.RENEW)
