"""Decide whether a node may renew an expired certificate (decision 0158).

Without a join token, the certificate must have the node's present key, and the cluster must not
have run without the node for longer than a certificate lasts.
"""

from __future__ import annotations

from contextlib import suppress

from manager.ca.core.signer import get_signer
from manager.ca.core.tokens import verify_join_token
from manager.state.core.query import View
from manager.state.core.swarm_spec import DEFAULT_CERT_EXPIRY_NS
from manager.state.objects.node import Node
from manager.state.queries.downtimes import compute_running_ns, list_downtimes
from manager.state.queries.node_status import has_left, has_session
from manager.state.refs import get_cluster
from skep.api.types.nodes import NodeRole
from skep.pki.certificates import compute_key_digest, load_certificate
from skep.pki.errors import BadCertificate, RenewalNeedsToken


def check_expired_renewal(view: View, node: Node, key_digest: str, token: str, now_ns: int) -> None:
    """Check a request whose expired certificate has this key; `token` may be "".

    Errors:  RenewalNeedsToken, InvalidJoinToken.
    """
    if token:
        role = verify_join_token(token, get_cluster(view.clusters).root, now_ns)
        if role is NodeRole.WORKER and node.role is NodeRole.MANAGER:
            raise RenewalNeedsToken("the node is a manager, and this token is for workers")
    elif obstacle := find_obstacle(view, node, now_ns, key_digest):
        raise RenewalNeedsToken(obstacle)


def find_obstacle(view: View, node: Node, now_ns: int, key_digest: str | None = None) -> str:
    """Return why a node needs a join token to renew an expired certificate; "" if it needs none.

    Without `key_digest`, the node is assumed to have its present key.
    """
    if node.manager is not None and get_signer(get_cluster(view.clusters).root).key:
        return ""  # it could sign a certificate itself
    if has_left(node):
        return "the node has left the swarm"
    if key_digest is not None and key_digest not in _list_present_keys(node):
        return "the node has had a newer key since, so this is an old copy of its disk"
    return "" if has_session(node) else _describe_long_absence(view, node, now_ns)


def _describe_long_absence(view: View, node: Node, now_ns: int) -> str:
    if not node.offline_since_ns:
        return "the cluster does not know when the node was last ready"
    lifetime_ns = get_cluster(view.clusters).spec.CAConfig.NodeCertExpiry or DEFAULT_CERT_EXPIRY_NS
    if compute_running_ns(list_downtimes(view), node.offline_since_ns, now_ns) > lifetime_ns:
        return "the cluster has run without the node for longer than a certificate lasts"
    return ""


def _list_present_keys(node: Node) -> list[str]:
    """Return the keys of the node's last session, and of its last certificate.

    They differ if the node has not received that certificate, or if a copy of its disk has.
    """
    digests = [node.session_key] if node.session_key else []
    with suppress(BadCertificate):
        digests.append(compute_key_digest(load_certificate(node.certificate.certificate)))
    return digests
