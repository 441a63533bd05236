"""Track running `POST /build` requests by the build ID that the client chose."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field

from engine.builder.progress.events import CANCELED
from skep.api.errors import Conflict, NotFound, SkepError, Unavailable

_UPLOAD_TIMEOUT_S = 60.0


class BuildCanceled(SkepError):
    """A client cancelled the build."""

    def __init__(self) -> None:
        super().__init__(CANCELED)


@dataclass(frozen=True, slots=True)
class _Upload:
    """A build context that is uploaded in a separate HTTP request from the build that reads it."""

    content: asyncio.Future[AsyncIterator[bytes]]
    claimed: asyncio.Event = field(default_factory=asyncio.Event)
    consumed: asyncio.Event = field(default_factory=asyncio.Event)


class ActiveBuilds:
    """Tracks each build's task, so that other requests can cancel it or upload its context."""

    def __init__(self) -> None:
        self._tasks: dict[str, asyncio.Task[object]] = {}
        self._canceled: set[asyncio.Task[object]] = set()
        self._uploads: dict[str, _Upload] = {}

    @contextmanager
    def register(self, build_id: str) -> Iterator[None]:
        """Register the current task under a build ID during the block; an empty ID is ignored.

        Errors:  BuildCanceled if `cancel` is called while the block is running.
        """
        task = asyncio.current_task()
        assert task is not None
        if build_id:
            self._tasks[build_id] = task
        try:
            yield
        except asyncio.CancelledError:
            if task not in self._canceled:
                raise
            task.uncancel()
            raise BuildCanceled from None
        finally:
            self._canceled.discard(task)
            if self._tasks.get(build_id) is task:
                del self._tasks[build_id]

    def cancel(self, build_id: str) -> None:
        """Cancel a build. Unknown and finished builds are ignored."""
        if (task := self._tasks.get(build_id)) is not None:
            self._canceled.add(task)
            task.cancel()

    async def put_context(self, build_id: str, content: AsyncIterator[bytes]) -> None:
        """Pass an uploaded context to its build, and wait until the build has read it.

        Errors:  Conflict (a second upload); NotFound if the build does not start within a minute.
        """
        upload = self._ensure_upload(build_id)
        if upload.content.done():
            raise Conflict(f"the build {build_id[:64]} already has a context")
        upload.content.set_result(content)
        try:
            async with asyncio.timeout(_UPLOAD_TIMEOUT_S):
                await upload.claimed.wait()
            await upload.consumed.wait()
        except TimeoutError:
            raise NotFound(f"no such build: {build_id[:64]}") from None
        finally:
            self._uploads.pop(build_id, None)

    @asynccontextmanager
    async def take_context(self, build_id: str) -> AsyncIterator[AsyncIterator[bytes]]:
        """Yield the context uploaded by another request. Errors: Unavailable (1-minute timeout)."""
        upload = self._ensure_upload(build_id)
        upload.claimed.set()
        try:
            yield await _wait_for_context(upload.content, build_id)
        finally:
            upload.consumed.set()
            self._uploads.pop(build_id, None)

    def _ensure_upload(self, build_id: str) -> _Upload:
        if build_id not in self._uploads:
            self._uploads[build_id] = _Upload(asyncio.get_running_loop().create_future())
        return self._uploads[build_id]


async def _wait_for_context(
    content: asyncio.Future[AsyncIterator[bytes]], build_id: str
) -> AsyncIterator[bytes]:
    try:
        async with asyncio.timeout(_UPLOAD_TIMEOUT_S):
            return await content
    except TimeoutError:
        raise Unavailable(f"timed out waiting for the context of build {build_id[:64]}") from None
