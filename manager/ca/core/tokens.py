"""Verify the join tokens of `docker swarm join`."""

from __future__ import annotations

import hmac

from manager.state.objects.cluster import RootCA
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
    """Return the role of each current token, and of each earlier one that is yet to be removed."""
    tokens = {root.worker_token: NodeRole.WORKER, root.manager_token: NodeRole.MANAGER}
    tokens |= {entry.token: entry.role for entry in root.expiring_tokens}
    return {token: role for token, role in tokens.items() if token}
