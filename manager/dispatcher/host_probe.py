"""Probe whether a host is up, even if its daemon is not."""

from __future__ import annotations

import asyncio
import errno
import socket

from skep.api.types.networking.wireguard import is_wireguard_address

# The managers' port. On a worker it is closed, so a live kernel responds with a TCP reset.
_PORT = 2377
_TIMEOUT_S = 1.0
_OWN_ERRNOS = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS)


async def is_host_up(address: str) -> bool | None:
    """Return True if the host accepts or refuses a TCP connection, False if it is unreachable.

    Returns None if this process lacks the resources for the probe.
    """
    try:
        if _lacks_wireguard_route(address):
            return False
        async with asyncio.timeout(_TIMEOUT_S):
            _, writer = await asyncio.open_connection(address, _PORT)
    except ConnectionRefusedError:
        return True
    except OSError as error:
        return None if error.errno in _OWN_ERRNOS else False
    except ValueError:  # the node may have reported an invalid name
        return False
    writer.close()
    return True


def _lacks_wireguard_route(address: str) -> bool:
    """Return whether a WireGuard address would be routed outside, as on a standalone manager."""
    if not is_wireguard_address(address):
        return False
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as lookup:
        lookup.connect((address, _PORT))  # chooses a route, and sends nothing
        return not is_wireguard_address(lookup.getsockname()[0])
