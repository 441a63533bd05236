"""A joining node's connection to a manager, over which it requests its first certificate."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import TypeVar

from skep.api.errors import Unauthenticated, Unavailable
from skep.pki.channels import Credentials
from skep.pki.join import derive_join_credentials
from skep.pki.root import fetch_root
from skep.pki.tokens import JoinToken

ChannelT = TypeVar("ChannelT")


@asynccontextmanager
async def open_join_channel(
    address: str,
    token: JoinToken,
    open_channel: Callable[[str, Credentials], AbstractAsyncContextManager[ChannelT]],
) -> AsyncIterator[ChannelT]:
    """Open a channel to the manager at host:port, trusting only the root that the token pins.

    Errors:  the errors of `fetch_root`; InvalidJoinToken if the token is rotated during the block.
    """
    root = await fetch_root(address, token)
    try:
        async with open_channel(address, derive_join_credentials(token, root)) as channel:
            yield channel
    except (Unavailable, Unauthenticated):
        # gRPC reports a token that was just rotated as a closed socket or an unknown certificate.
        # Fetching the root again raises the more specific InvalidJoinToken in that case.
        await fetch_root(address, token)
        raise
