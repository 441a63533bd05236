"""Builds that fetch files and contexts over HTTP and git."""

from __future__ import annotations

import gzip
import hashlib
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from engine.builder.attestations.core.options import ProvenanceOptions
from engine.builder.attestations.core.provenance import build_provenance
from engine.builder.build import build, release_result
from engine.builder.dockerfile.errors import DockerfileError
from tests.integration.node.builder.harness import BuildHarness, running_builder
from tests.integration.node.builder.servers import (
    CONTENT,
    FileServer,
    GitServer,
    run_git_daemon,
    serve_file,
)
from tests.integration.node.layers import entry, make_tar

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def harness(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[BuildHarness]:
    """Share one builder among the tests of this module."""
    async with running_builder() as harness:
        harness.client.folders["context"] = tmp_path_factory.mktemp("context")
        yield harness


@pytest_asyncio.fixture(loop_scope="module")
async def site() -> AsyncIterator[FileServer]:
    """Yield a web server."""
    async with serve_file() as site:
        yield site


@pytest.fixture
def server(tmp_path: Path) -> Iterator[GitServer]:
    """Yield a git server with one repository, `repo.git`."""
    with run_git_daemon(tmp_path) as port:
        server = GitServer(tmp_path, port)
        server.commit(
            "repo.git", {"Dockerfile": "FROM busybox\nCOPY docs /d\nRUN ls /d", "docs/b": "b"}
        )
        yield server


async def test_add_url_is_cached_until_the_file_changes(
    harness: BuildHarness, site: FileServer
) -> None:
    dockerfile = f"FROM busybox\nADD {site.url('/a.bin')} /d/\nRUN stat -c '%a %s %n' /d/*"
    await harness.build(dockerfile)
    assert f"600 {len(CONTENT)} /d/a.bin\n" == harness.output()

    await harness.build(dockerfile)
    assert all(harness.cache_hits())
    assert site.sent == 1

    site.content, site.etag = b"new", '"2"'
    await harness.build(dockerfile)
    assert harness.output() == "600 3 /d/a.bin\n"


async def test_add_git_repository_omits_the_git_directory(
    harness: BuildHarness, server: GitServer
) -> None:
    await harness.build(f"FROM busybox\nADD {server.url}/repo.git#main /src\nRUN ls -A /src")

    assert harness.output() == "Dockerfile\ndocs\n"


async def test_failed_download_reports_its_dockerfile_line(
    harness: BuildHarness, site: FileServer
) -> None:
    with pytest.raises(DockerfileError, match="404 Not Found") as failure:
        await harness.build(f"FROM busybox\nADD {site.url('/missing')} /")

    assert [lines.first for lines in failure.value.lines] == [2]


async def build_remote_context(harness: BuildHarness, context: str) -> str:
    """Build a remote context, and return the output of its RUN steps."""
    request = replace(harness.request(""), context=context, dockerfile_dir="context")
    release_result(harness.env, await build(harness.env, request, harness.client, harness.journal))
    return harness.output()


async def test_git_repository_as_context(harness: BuildHarness, server: GitServer) -> None:
    assert await build_remote_context(harness, f"{server.url}/repo.git") == "b\n"


async def test_tar_url_as_context(harness: BuildHarness, site: FileServer) -> None:
    dockerfile = b"FROM busybox\nCOPY f /f\nRUN cat /f"
    files = make_tar((entry("Dockerfile"), dockerfile), (entry("f"), b"from the archive"))
    site.content = gzip.compress(files)

    assert await build_remote_context(harness, site.url("/context")) == "from the archive"


async def test_dockerfile_url_as_context(harness: BuildHarness, site: FileServer) -> None:
    site.content = b"FROM busybox\nRUN echo alone"

    assert await build_remote_context(harness, site.url("/some/Dockerfile")) == "alone\n"


async def test_provenance_lists_the_digests_of_remote_sources(
    harness: BuildHarness, server: GitServer, site: FileServer
) -> None:
    url, file = f"{server.url}/made.git", site.url("/a.bin")
    commit = server.commit("made.git", {"Dockerfile": f"FROM scratch\nADD {file} /\nCOPY . /\n"})
    request = replace(harness.request(""), context=url, dockerfile_dir="context")
    built = await build(harness.env, request, harness.client, harness.journal)
    release_result(harness.env, built)

    [image] = built.images
    assert image.capture is not None
    provenance = build_provenance(image.capture, image.target, ProvenanceOptions(), 0)

    content = {"sha256": hashlib.sha256(CONTENT).hexdigest()}
    repository = {"uri": url, "digest": {"sha1": commit}}
    assert provenance["materials"] == [repository, {"uri": file, "digest": content}]
    assert provenance["invocation"]["configSource"] == {**repository, "entryPoint": "Dockerfile"}
    assert provenance["metadata"]["completeness"]["materials"]
