"""Sources are fetched once, report progress, and use only the client's credentials."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from engine.builder.fileops.file_tree import FileTree
from engine.builder.mounts import FilePermissions
from engine.builder.plan.git_url import GitUrl
from engine.builder.plan.steps import GitFiles, InlineFiles, RemoteFile
from engine.builder.progress.events import Vertex, VertexStatus
from engine.builder.progress.journal import ProgressJournal
from engine.builder.sources.fetch import SourceFetcher
from engine.builder.sources.remote_context import RemoteContext
from skep.api.access.unrestricted import UNRESTRICTED
from tests.fakes.build_client import FakeBuildClient
from tests.fakes.build_sources import FakeSourceProvider
from tests.fakes.clock import FakeClock
from tests.fakes.pinned_paths import FakePinnedPaths

REPO = "https://host.test/repo.git"


class FetchHarness:
    """A `SourceFetcher` on fakes."""

    def __init__(self) -> None:
        self.provider = FakeSourceProvider()
        self.client = FakeBuildClient()
        self.journal = ProgressJournal()
        self.pins = FakePinnedPaths()
        env: Any = SimpleNamespace(
            sources=self.provider,
            mounts=self,
            clock=FakeClock(),
            pins=self.pins,
            access=UNRESTRICTED,
        )
        self.sources = SourceFetcher(env, self.client, self.journal)

    @asynccontextmanager
    async def listen(
        self, directory: Path, access: FilePermissions, exchange: object
    ) -> AsyncIterator[Path]:
        """Yield a socket path, as the real mounts do."""
        yield directory / "agent"

    def vertex_names(self) -> list[str]:
        """Return the names of the reported vertexes."""
        return [event.name for event in self.journal.events if isinstance(event, Vertex)]


@pytest.fixture
def harness() -> FetchHarness:
    """Return a new harness."""
    return FetchHarness()


async def test_source_is_fetched_once_and_released(harness: FetchHarness) -> None:
    source = RemoteFile("https://me:secret@host.test/file")

    first, second = await asyncio.gather(
        harness.sources.fetch_source(source), harness.sources.fetch_source(source)
    )

    assert (second, harness.provider.leases) == (first, 1)
    assert set(harness.vertex_names()) == {"https://xxxxx@host.test/file"}
    last = [event for event in harness.journal.events if isinstance(event, VertexStatus)][-1]
    assert (last.current, last.total) == (10, 10)
    assert last.completed_ns
    harness.sources.close()
    assert harness.provider.leases == 0


async def test_here_document_reports_no_vertex(harness: FetchHarness) -> None:
    await harness.sources.fetch_source(InlineFiles((("EOF", b""),)))

    assert harness.vertex_names() == []


async def test_repository_is_read_with_the_clients_token(harness: FetchHarness) -> None:
    harness.client.secrets = {"GIT_AUTH_TOKEN": b"general", "GIT_AUTH_TOKEN.host.test": b"own\n"}

    await harness.sources.fetch_source(GitFiles(f"{REPO}#v1", keep_git_dir=True))

    assert harness.provider.requests == [GitUrl(remote=REPO, ref="v1", keep_git_dir=True)]
    [access] = harness.provider.credentials
    kind, _, pair = access.header.removeprefix("Authorization: ").partition(" ")
    assert (kind, base64.b64decode(pair)) == ("Basic", b"x-access-token:own")
    assert "own" not in repr(access)


@pytest.mark.parametrize("has_agent", [True, False])
async def test_repository_is_read_with_the_clients_agent(
    harness: FetchHarness, has_agent: bool
) -> None:
    harness.client.agents = {"default": b""} if has_agent else {}

    await harness.sources.fetch_source(GitFiles("git@host.test:repo"))

    [access] = harness.provider.credentials
    assert has_agent is (access.agent is not None)
    assert harness.pins.held == {}


async def test_remote_context_is_a_repository_or_a_file(harness: FetchHarness) -> None:
    await harness.sources.fetch_context(f"{REPO}#main:docs", "Dockerfile")
    await harness.sources.fetch_context("https://host.test/context.tar", "Dockerfile")

    repository, file = harness.provider.requests
    assert repository == GitUrl(remote=REPO, ref="main", subdir="docs")
    assert file == ("https://host.test/context.tar", "Dockerfile")
    assert "[internal] load remote build context" in harness.vertex_names()


async def test_remote_context_replaces_only_the_main_context(tmp_path: Path) -> None:
    client = FakeBuildClient(folders={"dockerfile": tmp_path}, secrets={"s": b"secret"})
    (tmp_path / "Dockerfile").write_bytes(b"own")
    remote = RemoteContext(
        client, FakeSourceProvider({"Dockerfile": b"remote"}), FileTree(Path("/nowhere"))
    )

    paths = ["Dockerfile", "other"]
    assert await remote.read("context", paths) == {"Dockerfile": b"remote"}
    assert await remote.read("dockerfile", paths) == {"Dockerfile": b"own"}
    assert await remote.secret("s") == b"secret"
