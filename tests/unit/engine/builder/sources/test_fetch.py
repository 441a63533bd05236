"""Sources of a build: fetched once, shown to the client, read with the client's rights alone."""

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
from engine.builder.mounts import FileAccess
from engine.builder.plan.git_url import GitUrl
from engine.builder.plan.steps import GitFiles, InlineFiles, RemoteFile
from engine.builder.progress.events import Vertex, VertexStatus
from engine.builder.progress.journal import ProgressJournal
from engine.builder.sources.fetch import SourceFetcher
from engine.builder.sources.remote_context import RemoteContext
from tests.fakes.build_client import FakeBuildClient
from tests.fakes.build_sources import FakeSourceProvider
from tests.fakes.clock import FakeClock
from tests.fakes.pinned_paths import FakePinnedPaths

REPO = "https://host.test/repo.git"


class Bed:
    """Sources on fakes."""

    def __init__(self) -> None:
        self.port = FakeSourceProvider()
        self.client = FakeBuildClient()
        self.journal = ProgressJournal()
        self.pins = FakePinnedPaths()
        env: Any = SimpleNamespace(
            sources=self.port, mounts=self, clock=FakeClock(), pins=self.pins
        )
        self.sources = SourceFetcher(env, self.client, self.journal)

    @asynccontextmanager
    async def listen(
        self, place: Path, access: FileAccess, exchange: object
    ) -> AsyncIterator[Path]:
        """Lend a socket's path, as `StepMounts` does."""
        yield place / "agent"

    def names(self) -> list[str]:
        """Return the steps that clients see."""
        return [each.name for each in self.journal.events if isinstance(each, Vertex)]


@pytest.fixture
def bed() -> Bed:
    """Lend a bed."""
    return Bed()


async def test_source_is_fetched_once_and_given_back(bed: Bed) -> None:
    source = RemoteFile("https://me:secret@host.test/file")

    one, other = await asyncio.gather(bed.sources.tree(source), bed.sources.tree(source))

    assert (one, 1) == (other, bed.port.lent)
    assert {"https://xxxxx@host.test/file"} == set(bed.names())
    last = [each for each in bed.journal.events if isinstance(each, VertexStatus)][-1]
    assert (10, 10) == (last.current, last.total)
    assert last.completed_ns
    bed.sources.close()
    assert 0 == bed.port.lent


async def test_here_document_is_no_step_of_its_own(bed: Bed) -> None:
    await bed.sources.tree(InlineFiles((("EOF", b""),)))

    assert [] == bed.names()


async def test_repository_is_read_with_the_clients_token(bed: Bed) -> None:
    bed.client.secrets = {"GIT_AUTH_TOKEN": b"general", "GIT_AUTH_TOKEN.host.test": b"own\n"}

    await bed.sources.tree(GitFiles(f"{REPO}#v1", keep_git_dir=True))

    assert [GitUrl(remote=REPO, ref="v1", keeps_git_dir=True)] == bed.port.asked
    [access] = bed.port.accesses
    kind, _, pair = access.header.removeprefix("Authorization: ").partition(" ")
    assert ("Basic", b"x-access-token:own") == (kind, base64.b64decode(pair))
    assert "own" not in repr(access)


@pytest.mark.parametrize("has_agent", [True, False])
async def test_repository_is_read_with_the_clients_agent(bed: Bed, has_agent: bool) -> None:
    bed.client.agents = {"default": b""} if has_agent else {}

    await bed.sources.tree(GitFiles("git@host.test:repo"))

    [access] = bed.port.accesses
    assert has_agent is (access.agent is not None)
    assert {} == bed.pins.held


async def test_remote_context_is_a_repository_or_a_file(bed: Bed) -> None:
    await bed.sources.context(f"{REPO}#main:docs", "Dockerfile")
    await bed.sources.context("https://host.test/context.tar", "Dockerfile")

    repository, file = bed.port.asked
    assert GitUrl(remote=REPO, ref="main", subdir="docs") == repository
    assert ("https://host.test/context.tar", "Dockerfile") == file
    assert "[internal] load remote build context" in bed.names()


async def test_only_the_context_is_the_remote_one(tmp_path: Path) -> None:
    client = FakeBuildClient(folders={"dockerfile": tmp_path}, secrets={"s": b"secret"})
    (tmp_path / "Dockerfile").write_bytes(b"own")
    remote = RemoteContext(
        client, FakeSourceProvider({"Dockerfile": b"remote"}), FileTree(Path("/nowhere"))
    )

    names = ["Dockerfile", "other"]
    assert {"Dockerfile": b"remote"} == await remote.read("context", names)
    assert {"Dockerfile": b"own"} == await remote.read("dockerfile", names)
    assert b"secret" == await remote.secret("s")
