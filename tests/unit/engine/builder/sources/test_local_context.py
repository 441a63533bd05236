"""Local contexts are requested once and released at the end; failures reach all waiters."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from engine.builder.client import LocalFilesRequest
from engine.builder.fileops.file_tree import FileTree
from engine.builder.progress.events import Vertex, VertexStatus
from engine.builder.progress.journal import ProgressJournal
from engine.builder.sources.local_context import LocalContexts
from skep.api.errors import NotFound
from tests.fakes.build_client import FakeBuildClient


class RecordingClient(FakeBuildClient):
    """Provides a directory, or raises `failure`."""

    def __init__(self, failure: Exception | None = None) -> None:
        super().__init__()
        self.failure = failure
        self.requests: list[LocalFilesRequest] = []
        self.releases = 0

    @asynccontextmanager
    async def open_directory(
        self, request: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AsyncIterator[Path]:
        self.requests.append(request)
        await asyncio.sleep(0)
        if self.failure:
            raise self.failure
        progress(7)
        try:
            yield Path("/folder")
        finally:
            self.releases += 1


def start_fetch(client: RecordingClient) -> tuple[LocalContexts, ProgressJournal]:
    journal = ProgressJournal()
    contexts = LocalContexts(client, journal, lambda: 1)
    contexts.fetch({"context": ("a",)}, ("*.tmp",))
    return contexts, journal


async def test_context_is_requested_once_and_released() -> None:
    client = RecordingClient()
    contexts, journal = start_fetch(client)

    trees = await asyncio.gather(
        contexts.wait_for_files("context"), contexts.wait_for_files("context")
    )
    await contexts.close()

    root = Path("/folder")
    assert trees == [FileTree(root, (root,))] * 2
    assert client.requests == [LocalFilesRequest("context", ("a",), ("*.tmp",))]
    assert client.releases == 1
    lines = [event for event in journal.events if isinstance(event, VertexStatus)]
    assert (lines[-1].id, lines[-1].current) == ("transferring context:", 7)


@pytest.mark.parametrize("failure", [NotFound("no access allowed to dir"), OSError("gone")])
async def test_transfer_error_reaches_waiters_and_the_vertex(failure: Exception) -> None:
    contexts, journal = start_fetch(RecordingClient(failure))

    with pytest.raises(type(failure)):
        await contexts.wait_for_files("context")
    await contexts.close()

    assert [event.error for event in journal.events if isinstance(event, Vertex)][-1]
