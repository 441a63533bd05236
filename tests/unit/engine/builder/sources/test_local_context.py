"""The client's folders: asked for once, given back at the end, and no step waits for ever."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from api.errors import NotFound
from engine.builder.client import LocalFilesRequest
from engine.builder.fileops.file_tree import FileTree
from engine.builder.progress.events import Vertex, VertexStatus
from engine.builder.progress.journal import ProgressJournal
from engine.builder.sources.local_context import LocalContexts
from tests.fakes.build_client import FakeBuildClient


class Client(FakeBuildClient):
    """Lends a folder, or fails as told."""

    def __init__(self, failure: Exception | None = None) -> None:
        super().__init__()
        self.failure = failure
        self.wanted: list[LocalFilesRequest] = []
        self.returned = 0

    @asynccontextmanager
    async def open_directory(
        self, wanted: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AsyncIterator[Path]:
        self.wanted.append(wanted)
        await asyncio.sleep(0)
        if self.failure:
            raise self.failure
        progress(7)
        try:
            yield Path("/folder")
        finally:
            self.returned += 1


def folders_of(client: Client) -> tuple[LocalContexts, ProgressJournal]:
    journal = ProgressJournal()
    folders = LocalContexts(client, journal, lambda: 1)
    folders.fetch({"context": ("a",)}, ("*.tmp",))
    return folders, journal


async def test_a_folder_is_asked_for_once_and_given_back() -> None:
    client = Client()
    folders, journal = folders_of(client)

    trees = await asyncio.gather(folders.tree("context"), folders.tree("context"))
    await folders.close()

    root = Path("/folder")
    assert [FileTree(root, (root,))] * 2 == trees
    assert [LocalFilesRequest("context", ("a",), ("*.tmp",))] == client.wanted
    assert 1 == client.returned
    lines = [each for each in journal.events if isinstance(each, VertexStatus)]
    assert ("transferring context:", 7) == (lines[-1].id, lines[-1].current)


@pytest.mark.parametrize("failure", [NotFound("no access allowed to dir"), OSError("gone")])
async def test_who_waits_for_a_folder_hears_why_it_does_not_come(failure: Exception) -> None:
    folders, journal = folders_of(Client(failure))

    with pytest.raises(type(failure)):
        await folders.tree("context")
    await folders.close()

    assert [each.error for each in journal.events if isinstance(each, Vertex)][-1]
