"""Verify the join tokens of `docker swarm join`."""

from __future__ import annotations

import hmac

from api.swarm_errors import InvalidJoinToken
from api.types.nodes import NodeRole
from manager.core.objects.cluster import RootCA


def verify_join_token(token: str, root: RootCA) -> NodeRole:
    """Verify a join token, and return the role that it grants.

    The token is compared with both the manager and the worker token in constant time, to prevent
    timing attacks.

    Errors:  InvalidJoinToken.
    """
    presented = token.strip().encode()
    is_manager = hmac.compare_digest(presented, root.manager_token.encode())
    is_worker = hmac.compare_digest(presented, root.worker_token.encode())
    if is_manager and root.manager_token:
        return NodeRole.MANAGER
    if is_worker and root.worker_token:
        return NodeRole.WORKER
    raise InvalidJoinToken
