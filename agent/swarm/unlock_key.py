"""Fetch the cluster's unlock key from the local manager."""

from __future__ import annotations

import msgspec

from agent.ports.manager_api import LocalManagerClient, ManagerRequest, fetch
from skep.api.errors import Unavailable
from skep.api.types.swarm import UnlockKeyResponse


async def fetch_unlock_key(manager: LocalManagerClient) -> str:
    """Return the cluster's unlock key. Errors: Unavailable until the manager is ready."""
    response = await fetch(manager, ManagerRequest(b"GET", b"/swarm/unlockkey"))
    try:
        decoded = msgspec.json.decode(response.body, type=UnlockKeyResponse)
    except msgspec.MsgspecError:
        decoded = UnlockKeyResponse()
    if response.status >= 400 or not decoded.UnlockKey:
        raise Unavailable("the local manager cannot provide the unlock key yet")
    return decoded.UnlockKey
