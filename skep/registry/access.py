"""Prevent restricted users from directing the registry client to the node's local addresses.

Other programs listen on those addresses too, and implicitly trust local clients.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from typing import Final
from urllib.parse import urlsplit

from skep.api.access.repositories import lists_registry
from skep.api.access.rights import Rights
from skep.api.errors import PermissionDenied
from skep.api.references import DEFAULT_DOMAIN
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.registry.core.auth import is_local_host

_LOOKUP_TIMEOUT_S: Final = 10


async def check_registry(domain: str, rights: Rights | None, scopes: Sequence[AccessScope]) -> None:
    """Reject a local registry unless a scope allows it. `rights` is None for swarm tasks.

    Errors:  PermissionDenied.
    """
    entitlement, stacks = (
        Entitlement.DAEMON_REQUESTS,
        ["", *(scope.first_stack for scope in scopes)],
    )
    if domain == DEFAULT_DOMAIN or any(lists_registry(scope, domain) for scope in scopes):
        return
    if rights is not None and any(rights.is_entitled(entitlement, stack) for stack in stacks):
        return
    if await _is_local(domain):
        reason = f"the registry {domain} has a local address, and is not in the scope's images"
        raise PermissionDenied(
            reason
            if rights is None
            else f"{rights.user} lacks the entitlement '{entitlement}': {reason}"
        )


async def _is_local(domain: str) -> bool:
    """Return whether a registry has a loopback or link-local address, or its lookup hangs."""
    try:
        host = urlsplit(f"//{domain}").hostname or ""
        if is_local_host(host):
            return True
        async with asyncio.timeout(_LOOKUP_TIMEOUT_S):
            addresses = await asyncio.get_running_loop().getaddrinfo(
                host, None, type=socket.SOCK_STREAM
            )
    except (TimeoutError, ValueError):
        return True
    except OSError:  # behind a proxy, the node may be unable to resolve the name
        return False
    return any(is_local_host(str(address[0]).partition("%")[0]) for *_, address in addresses)
