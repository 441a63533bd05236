"""Let join tokens expire, if the swarm has the label `skep.join-token.ttl`.

A token is replaced halfway through its life, and stays valid to its end. So a token that
`docker swarm join-token` has just printed is good for at least half the lifetime.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from manager.state.objects.cluster import Cluster, ExpiringToken, RootCA
from skep.api.labels.table.cluster import JOIN_TOKEN_TTL
from skep.api.types.nodes import NodeRole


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
    """Return when `renew_tokens` must run next, for a CA that it has returned."""
    current = (root.worker_token, root.manager_token)
    return min(
        entry.expires_ns - (ttl_ns // 2 if entry.token in current else 0)
        for entry in root.expiring_tokens
    )
