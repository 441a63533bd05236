"""Connect a hijacked client to the stream that serves it in another process."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from skep.api.http.hijack import Duplex
from skep.process.tasks import wait_first

_READ_BYTES = 4 << 20  # large enough that a read never splits a frame


async def splice(client: Duplex, upstream: Duplex) -> None:
    """Copy in both directions until the upstream's output ends, or the client disconnects.

    The client's half-close is passed on.
    Errors:  any error of the upstream's `read`; ConnectionError if the client has disconnected.
    """
    await wait_first(_copy(upstream, client), _copy_input(client, upstream), client.closed())


async def _copy(source: Duplex, target: Duplex) -> None:
    while data := await source.read(_READ_BYTES):
        await target.write(data)


async def _copy_input(client: Duplex, upstream: Duplex) -> None:
    """Copy the client's input, and never return: output may remain after the input has ended."""
    with suppress(ConnectionError):
        await _copy(client, upstream)
        upstream.write_eof()
    await asyncio.Event().wait()
