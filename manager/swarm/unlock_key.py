"""Show the key that unlocks autolocked managers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from manager.ca.issue import CaEnv
from manager.state.refs import get_cluster
from skep.api.types.swarm import UnlockKeyResponse
from skep.pki.tokens import format_unlock_key


def reveal_unlock_key(
    env: CaEnv,
) -> tuple[UnlockKeyResponse, Callable[[], Awaitable[None]] | None]:
    """Return the unlock key, which is "" if autolock is off.

    If the key is new, also return the function that locks the managers with it. Call that after the
    key is sent to the client.
    """
    key = get_cluster(env.store.view().clusters).unlock_key
    response = UnlockKeyResponse(UnlockKey=format_unlock_key(key) if key else "")
    is_new = bool(key) and not env.autolock.is_adopted(key)
    return response, partial(env.autolock.adopt, key) if is_new else None
