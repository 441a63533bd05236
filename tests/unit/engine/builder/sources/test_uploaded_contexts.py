"""The client of a build whose context came as a tar."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from api.errors import InvalidArgument, NotFound
from engine.builder.client import LocalFilesRequest, RegistryCredentials
from engine.builder.sources.uploaded_contexts import UploadedClient, UploadedContexts


@pytest.fixture
def client(tmp_path: Path) -> UploadedClient:
    """Return a client with some files; outside of them is a secret."""
    (tmp_path / "secret").write_text("host")
    for name in ("files/docs/more", "ignored"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("Dockerfile", "a.log", "docs/a.log", "docs/README.md", "docs/more/b"):
        (tmp_path / "files" / name).write_text(name)
    return UploadedClient(
        tmp_path / "files", tmp_path / "ignored", {"docker.io": RegistryCredentials("ann", "a")}
    )


def names(root: Path) -> set[str]:
    return {str(path.relative_to(root)) for path in root.rglob("*")}


async def test_small_files_are_read_by_path(client: UploadedClient) -> None:
    found = await client.read("dockerfile", ["Dockerfile", "docs/README.md", "nope", "a.log/x"])

    assert {"Dockerfile": b"Dockerfile", "docs/README.md": b"docs/README.md"} == found


@pytest.mark.parametrize("target", ["../secret", "/../../secret", "{}/secret"])
async def test_link_that_leads_out_of_the_context_finds_nothing(
    client: UploadedClient, tmp_path: Path, target: str
) -> None:
    (tmp_path / "files/link").symlink_to(target.format(tmp_path))

    assert {} == await client.read("context", ["link", "../secret", str(tmp_path / "secret")])


async def test_what_is_no_file_is_refused(client: UploadedClient) -> None:
    with pytest.raises(InvalidArgument):
        await client.read("context", ["docs"])


async def test_ignored_files_are_read_but_not_lent(client: UploadedClient) -> None:
    """A Dockerfile may be ignored and builds all the same."""
    wanted = LocalFilesRequest("context", exclude=["Dockerfile", "**/*.log"])

    async with client.open_directory(wanted, lambda _: None) as root:
        assert {"docs", "docs/README.md", "docs/more", "docs/more/b"} == names(root)
    assert {"Dockerfile": b"Dockerfile"} == await client.read("dockerfile", ["Dockerfile"])


async def test_ignored_folder_stays_for_what_is_brought_back(client: UploadedClient) -> None:
    wanted = LocalFilesRequest("context", exclude=["*", "!docs/README.md"])

    async with client.open_directory(wanted, lambda _: None) as root:
        assert {"docs", "docs/README.md"} == names(root)
    async with client.open_directory(wanted, lambda _: None) as root:
        assert {"docs", "docs/README.md"} == names(root)


async def test_other_folders_secrets_and_agents_are_not_offered(client: UploadedClient) -> None:
    with pytest.raises(NotFound):
        await client.read("other", ["a"])
    assert await client.secret("a") is None
    assert not await client.has_ssh_agent("default")


async def test_login_is_found_by_the_domain_of_the_image(client: UploadedClient) -> None:
    assert RegistryCredentials("ann", "a") == await client.credentials("docker.io")
    assert RegistryCredentials("ann", "a") == await client.credentials("registry-1.docker.io")
    assert await client.credentials("r.io") is None


def test_contexts_of_an_earlier_daemon_are_deleted(tmp_path: Path) -> None:
    """It was killed in the midst of a build."""
    (tmp_path / "1a2b/files").mkdir(parents=True)
    (tmp_path / ".trash/3c4d").mkdir(parents=True)

    contexts = UploadedContexts(tmp_path, FakeTrees())

    contexts._trash._lane.submit(lambda: None).result(10)  # it works off one thing after another

    assert {".trash"} == names(tmp_path)
    contexts.close()


async def test_context_that_is_no_tar_leaves_nothing(tmp_path: Path) -> None:
    contexts = UploadedContexts(tmp_path, FakeTrees())

    with pytest.raises(InvalidArgument, match="must be a tar"):
        async with contexts.receive(_nothing(), {}, is_classic=True):
            pass

    assert [".trash"] == os.listdir(tmp_path)
    contexts.close()


class FakeTrees:
    """Implements as much of `Archiver` as a context that is no tar needs."""

    async def extract(self, *_: object) -> None:
        raise InvalidArgument("unexpected end of the tar")


async def _nothing() -> AsyncIterator[bytes]:
    yield b"FROM a"
