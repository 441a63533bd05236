"""Builds on their way, by the names that clients gave them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field

from api.errors import Conflict, NotFound, SkepError, Unavailable
from engine.builder.progress.events import CANCELED

_UPLOAD_S = 60.0


class BuildCanceled(SkepError):
    """A client asked to end this build."""

    def __init__(self) -> None:
        super().__init__(CANCELED)


@dataclass(frozen=True, slots=True)
class _Upload:
    """A context that one request brings and another one, the build, reads."""

    content: asyncio.Future[AsyncIterator[bytes]]
    is_taken: asyncio.Event = field(default_factory=asyncio.Event)
    is_read: asyncio.Event = field(default_factory=asyncio.Event)


class ActiveBuilds:
    """Knows the task of each build, so that other requests can cancel it or bring its files."""

    def __init__(self) -> None:
        self._tasks: dict[str, asyncio.Task[object]] = {}
        self._canceled: set[asyncio.Task[object]] = set()
        self._uploads: dict[str, _Upload] = {}

    @contextmanager
    def under(self, name: str) -> Iterator[None]:
        """Make the present task known by a name while the context lasts; "" is none.

        Errors:  BuildCanceled, when it was.
        """
        task = asyncio.current_task()
        assert task is not None
        if name:
            self._tasks[name] = task
        try:
            yield
        except asyncio.CancelledError:
            if task not in self._canceled:
                raise
            task.uncancel()
            raise BuildCanceled from None
        finally:
            self._canceled.discard(task)
            if self._tasks.get(name) is task:
                del self._tasks[name]

    def cancel(self, name: str) -> None:
        """Cancel a build; fine if there is none, or it has ended."""
        if (task := self._tasks.get(name)) is not None:
            self._canceled.add(task)
            task.cancel()

    async def bring(self, name: str, content: AsyncIterator[bytes]) -> None:
        """Give a build the context that it waits for; return once it needs no more of it.

        Errors:  Conflict, when it has one; NotFound, when no such build starts within a minute.
        """
        upload = self._upload(name)
        if upload.content.done():
            raise Conflict(f"the build {name[:64]} has a context already")
        upload.content.set_result(content)
        try:
            async with asyncio.timeout(_UPLOAD_S):
                await upload.is_taken.wait()
            await upload.is_read.wait()
        except TimeoutError:
            raise NotFound(f"no build {name[:64]} asked for this context") from None
        finally:
            self._uploads.pop(name, None)

    @asynccontextmanager
    async def brought(self, name: str) -> AsyncIterator[AsyncIterator[bytes]]:
        """Lend the context that another request brings. Errors: Unavailable after a minute."""
        upload = self._upload(name)
        upload.is_taken.set()
        try:
            yield await _within(upload.content, name)
        finally:
            upload.is_read.set()
            self._uploads.pop(name, None)

    def _upload(self, name: str) -> _Upload:
        if name not in self._uploads:
            self._uploads[name] = _Upload(asyncio.get_running_loop().create_future())
        return self._uploads[name]


async def _within(content: asyncio.Future[AsyncIterator[bytes]], name: str) -> AsyncIterator[bytes]:
    try:
        async with asyncio.timeout(_UPLOAD_S):
            return await content
    except TimeoutError:
        raise Unavailable(f"no context came for the build {name[:64]}") from None
