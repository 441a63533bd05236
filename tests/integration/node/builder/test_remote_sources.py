"""Builds that read files and whole contexts from servers."""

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
from engine.builder.build import build, release
from engine.builder.dockerfile.errors import DockerfileError
from tests.integration.node.builder.harness import Bed, build_bed
from tests.integration.node.builder.servers import CONTENT, GitServer, Site, listening, serving
from tests.integration.node.test_images_unpack import entry, packed

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def bed(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Bed]:
    """Lend one builder to all these tests."""
    async with build_bed() as made:
        made.client.folders["context"] = tmp_path_factory.mktemp("context")
        yield made


@pytest_asyncio.fixture(loop_scope="module")
async def site() -> AsyncIterator[Site]:
    """Lend a web server."""
    async with serving() as made:
        yield made


@pytest.fixture
def server(tmp_path: Path) -> Iterator[GitServer]:
    """Lend a git server with one repository, `repo.git`."""
    with listening(tmp_path) as port:
        made = GitServer(tmp_path, port)
        made.commit(
            "repo.git", {"Dockerfile": "FROM busybox\nCOPY docs /d\nRUN ls /d", "docs/b": "b"}
        )
        yield made


async def test_downloaded_file_is_added_again_only_when_it_changed(bed: Bed, site: Site) -> None:
    dockerfile = f"FROM busybox\nADD {site.url('/a.bin')} /d/\nRUN stat -c '%a %s %n' /d/*"
    await bed.build(dockerfile)
    assert f"600 {len(CONTENT)} /d/a.bin\n" == bed.output()

    await bed.build(dockerfile)
    assert all(bed.cached())
    assert 1 == site.sent

    site.content, site.etag = b"new", '"2"'
    await bed.build(dockerfile)
    assert "600 3 /d/a.bin\n" == bed.output()


async def test_repository_is_added_without_its_history(bed: Bed, server: GitServer) -> None:
    await bed.build(f"FROM busybox\nADD {server.url}/repo.git#main /src\nRUN ls -A /src")

    assert "Dockerfile\ndocs\n" == bed.output()


async def test_failed_download_names_its_line(bed: Bed, site: Site) -> None:
    with pytest.raises(DockerfileError, match="404 Not Found") as failure:
        await bed.build(f"FROM busybox\nADD {site.url('/missing')} /")

    assert [2] == [each.first for each in failure.value.lines]


async def output_of(bed: Bed, context: str) -> str:
    """Return what the commands of a remote context's Dockerfile print."""
    request = replace(bed.request(""), context=context, dockerfile_dir="context")
    release(bed.env, await build(bed.env, request, bed.client, bed.journal))
    return bed.output()


async def test_repository_is_a_context(bed: Bed, server: GitServer) -> None:
    assert "b\n" == await output_of(bed, f"{server.url}/repo.git")


async def test_archive_behind_an_address_is_a_context(bed: Bed, site: Site) -> None:
    dockerfile = b"FROM busybox\nCOPY f /f\nRUN cat /f"
    files = packed((entry("Dockerfile"), dockerfile), (entry("f"), b"from the archive"))
    site.content = gzip.compress(files)

    assert "from the archive" == await output_of(bed, site.url("/context"))


async def test_dockerfile_alone_is_a_context(bed: Bed, site: Site) -> None:
    site.content = b"FROM busybox\nRUN echo alone"

    assert "alone\n" == await output_of(bed, site.url("/some/Dockerfile"))


async def test_provenance_has_the_digests_of_what_came(
    bed: Bed, server: GitServer, site: Site
) -> None:
    address, file = f"{server.url}/made.git", site.url("/a.bin")
    commit = server.commit("made.git", {"Dockerfile": f"FROM scratch\nADD {file} /\nCOPY . /\n"})
    request = replace(bed.request(""), context=address, dockerfile_dir="context")
    built = await build(bed.env, request, bed.client, bed.journal)
    release(bed.env, built)

    [image] = built.images
    assert image.capture is not None
    told = build_provenance(image.capture, image.target, ProvenanceOptions(), 0)

    content = {"sha256": hashlib.sha256(CONTENT).hexdigest()}
    repository = {"uri": address, "digest": {"sha1": commit}}
    assert [repository, {"uri": file, "digest": content}] == told["materials"]
    assert {**repository, "entryPoint": "Dockerfile"} == told["invocation"]["configSource"]
    assert told["metadata"]["completeness"]["materials"]
