"""Call the leader's image tracker through the node's current session."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final, TypeVar

import structlog

from agent.ports.dispatcher import DispatcherClient
from skep.api.errors import SkepError, Unavailable
from skep.api.types.cluster_images import (
    ImageGrant,
    ImageQuery,
    ReportedImage,
    SourceQuery,
    SourceReply,
)
from skep.api.types.image_cleanup import ImageNeed, NeedQuery
from skep.process.notifier import Notifier

log = structlog.get_logger(__name__)

T = TypeVar("T")

# Long enough for an election, and for the node to register with the new leader.
_FAILOVER_TIMEOUT_S: Final = 15.0
_RESOLVE_TIMEOUT_S: Final = 8.0
_NEEDS_TIMEOUT_S: Final = 25.0  # a new leader delays its answers
_END_TIMEOUT_S: Final = 1.0
_RETRY_S: Final = 0.2


class TrackerClient:
    """The calls never fail: without an answer, as from an older leader, there is just no peer."""

    def __init__(self) -> None:
        self._dispatcher: DispatcherClient | None = None
        self._connected = Notifier()

    @contextmanager
    def connect(self, dispatcher: DispatcherClient) -> Iterator[None]:
        """Use a session's connection for the duration of the block."""
        self._dispatcher = dispatcher
        self._connected.notify()
        try:
            yield
        finally:
            self._dispatcher = None

    async def resolve(self, query: ImageQuery) -> ReportedImage | None:
        """Return the cluster's local image with a name, if there is one."""
        return await self._call(lambda leader: leader.resolve_image(query), _RESOLVE_TIMEOUT_S)

    async def locate(self, query: SourceQuery) -> SourceReply | None:
        """Ask for a peer; return None if the leader does not answer or refuses."""
        return await self._call(lambda leader: leader.locate_image(query), _FAILOVER_TIMEOUT_S)

    async def list_needs(self, query: NeedQuery) -> list[ImageNeed] | None:
        """Ask which images are needed; return None if the leader does not answer or refuses."""
        return await self._call(lambda leader: leader.list_image_needs(query), _NEEDS_TIMEOUT_S)

    async def end_pull(self, grant: ImageGrant) -> None:
        """Announce the end of a pull. The end of the session has the same effect."""
        if self._dispatcher is not None:
            await self._call(lambda leader: leader.end_pull(grant), _END_TIMEOUT_S)

    async def _call(
        self, call: Callable[[DispatcherClient], Awaitable[T]], timeout_s: float
    ) -> T | None:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while True:
                    while (dispatcher := self._dispatcher) is None:
                        await self._connected.wait()
                    try:
                        return await call(dispatcher)
                    except Unavailable:
                        await asyncio.sleep(_RETRY_S)
                    except SkepError as error:
                        log.debug("images.tracker_refused", error=error.message)
                        break
        return None
