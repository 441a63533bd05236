"""Call the leader's image tracker through the node's current session."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final, Never, TypeVar

import structlog

from agent.link.link import Link
from protos import calls
from protos.call import Call
from skep.api.errors import SkepError, Unavailable
from skep.api.types.distribution.cluster_images import (
    ImageGrant,
    ImageQuery,
    ReportedImage,
    SourceQuery,
    SourceReply,
)
from skep.api.types.distribution.image_cleanup import ImageNeed, NeedQuery
from skep.process.notifier import Notifier
from skep.process.tasks import wait_forever

log = structlog.get_logger(__name__)

T = TypeVar("T")
RequestT = TypeVar("RequestT")

# Long enough for an election, and for the node to register with the new leader.
_FAILOVER_TIMEOUT_S: Final = 15.0
_RESOLVE_TIMEOUT_S: Final = 8.0
_NEEDS_TIMEOUT_S: Final = 25.0  # a new leader delays its answers
_END_TIMEOUT_S: Final = 1.0
_RETRY_S: Final = 0.2


class TrackerClient:
    """The calls never fail: without an answer, as from an older leader, there is just no peer."""

    def __init__(self) -> None:
        self._link: Link | None = None
        self._connected = Notifier()

    async def use_session(self, link: Link) -> Never:
        """Send the calls through this link, until cancelled."""
        self._link = link
        self._connected.notify()
        try:
            await wait_forever()
        finally:
            self._link = None

    async def resolve(self, query: ImageQuery) -> ReportedImage | None:
        """Return the cluster's local image with a name, if there is one."""
        return await self._call(calls.RESOLVE_IMAGE, query, _RESOLVE_TIMEOUT_S)

    async def locate(self, query: SourceQuery) -> SourceReply | None:
        """Ask for a peer; return None if the leader does not answer or refuses."""
        return await self._call(calls.LOCATE_IMAGE, query, _FAILOVER_TIMEOUT_S)

    async def list_needs(self, query: NeedQuery) -> list[ImageNeed] | None:
        """Ask which images are needed; return None if the leader does not answer or refuses."""
        return await self._call(calls.LIST_IMAGE_NEEDS, query, _NEEDS_TIMEOUT_S)

    async def end_pull(self, grant: ImageGrant) -> None:
        """Announce the end of a pull. The end of the session has the same effect."""
        if self._link is not None:
            await self._call(calls.END_PULL, grant, _END_TIMEOUT_S)

    async def _call(self, row: Call[RequestT, T], request: RequestT, timeout_s: float) -> T | None:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while True:
                    while (link := self._link) is None:
                        await self._connected.wait()
                    try:
                        return await link.call(row, request)
                    except Unavailable:
                        await link.clock.sleep(_RETRY_S)
                    except SkepError as error:
                        log.debug("images.tracker_refused", error=error.message)
                        break
        return None
