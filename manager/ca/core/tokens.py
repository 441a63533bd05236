"""Verify the join tokens of `docker swarm join`, and let them expire.

Tokens expire only if the swarm has the label `skep.join-token.ttl`.
A token is replaced halfway through its life, but stays valid until it expires. So a token that
`docker swarm join-token` has just printed is valid for at least half the lifetime.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable

from msgspec.structs import replace

from manager.state.objects.cluster import Cluster, ExpiringToken, RootCA
from skep.api.labels.table.cluster import JOIN_TOKEN_TTL
from skep.api.swarm_errors import InvalidJoinToken
from skep.api.types.nodes import NodeRole


def verify_join_token(token: str, root: RootCA, now_ns: int) -> NodeRole:
    """Verify a join token, and return the role that it grants.

    The token is compared with all valid tokens in constant time, to prevent timing attacks.
    Errors:  InvalidJoinToken.
    """
    presented = token.strip().encode()
    expired = {entry.token for entry in root.expiring_tokens if entry.expires_ns <= now_ns}
    roles = [
        role
        for known, role in list_join_tokens(root).items()
        if hmac.compare_digest(presented, known.encode()) and known not in expired
    ]
    if not roles:
        raise InvalidJoinToken
    return roles[0]


def list_join_tokens(root: RootCA) -> dict[str, NodeRole]:
    """Map each join token to its role, including superseded tokens that are not yet removed."""
    tokens = {root.worker_token: NodeRole.WORKER, root.manager_token: NodeRole.MANAGER}
    tokens |= {entry.token: entry.role for entry in root.expiring_tokens}
    return {token: role for token, role in tokens.items() if token}


def get_ttl_ns(cluster: Cluster) -> int | None:
    """Return the lifetime of join tokens; None if they do not expire."""
    return JOIN_TOKEN_TTL.read(cluster.spec.Labels)


def renew_tokens(
    root: RootCA, ttl_ns: int | None, now_ns: int, new_token: Callable[[], str]
) -> RootCA:
    """Remove expired tokens from the CA, and add successors for tokens past half their lifetime."""
    if ttl_ns is None:
        return replace(root, expiring_tokens=[])
    tokens = {
        entry.token: replace(entry, expires_ns=min(entry.expires_ns, now_ns + ttl_ns))
        for entry in root.expiring_tokens
    }
    current = {NodeRole.WORKER: root.worker_token, NodeRole.MANAGER: root.manager_token}
    for role, token in current.items():
        if token in tokens and tokens[token].expires_ns - ttl_ns // 2 <= now_ns:
            current[role] = new_token()
        tokens.setdefault(current[role], ExpiringToken(current[role], role, now_ns + ttl_ns))
    return replace(
        root,
        worker_token=current[NodeRole.WORKER],
        manager_token=current[NodeRole.MANAGER],
        expiring_tokens=[entry for entry in tokens.values() if entry.expires_ns > now_ns],
    )


def find_next_change_ns(root: RootCA, ttl_ns: int) -> int:
    """Return when `renew_tokens` must run next. `root` must be the result of its last run."""
    current = (root.worker_token, root.manager_token)
    return min(
        entry.expires_ns - (ttl_ns // 2 if entry.token in current else 0)
        for entry in root.expiring_tokens
    )
