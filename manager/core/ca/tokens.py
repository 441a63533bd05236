"""Validate join tokens."""

from __future__ import annotations

import hmac

from api.swarm_errors import InvalidJoinToken
from api.types.nodes import NodeRole
from manager.core.objects.cluster import RootCA


def verify_join_token(token: str, root: RootCA) -> NodeRole:
    """Return the role that a token grants; InvalidJoinToken for an invalid one.

    Compares both tokens completely and in constant time, so that timing reveals nothing.
    """
    presented = token.strip().encode()
    is_manager = hmac.compare_digest(presented, root.manager_token.encode())
    is_worker = hmac.compare_digest(presented, root.worker_token.encode())
    if is_manager and root.manager_token:
        return NodeRole.MANAGER
    if is_worker and root.worker_token:
        return NodeRole.WORKER
    raise InvalidJoinToken
