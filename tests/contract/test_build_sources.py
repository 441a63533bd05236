"""HTTP downloads and Git checkouts for builds, against servers on the loopback."""

from __future__ import annotations

import gzip
import hashlib
import os
import stat
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from engine.builder.fileops.files import FileOps
from engine.builder.plan.git_url import parse_git_url
from engine.builder.plan.steps import InlineFiles, RemoteFile
from engine.builder.sources.disk_provider import DiskSourceProvider
from engine.builder.sources.http_download import ChecksumMismatch, HttpDownloader
from engine.builder.sources.provider import GitCredentials, SourceLease
from engine.builder.sources.source_cache import SourceCache
from skep.api.errors import InvalidArgument, NotFound, SkepError, Unavailable, Unsupported
from skep.process.clock import SystemClock
from tests.integration.node.builder.fileops_harness import read_files, write_files
from tests.integration.node.builder.servers import (
    CONTENT,
    FileServer,
    GitServer,
    run_git_daemon,
    serve_file,
    serve_git_http,
)
from tests.integration.node.layers import entry, make_tar
from tests.support.waiting import wait_until

DIGEST = f"sha256:{hashlib.sha256(CONTENT).hexdigest()}"


def ignore_progress(current: int, total: int) -> None:
    """Ignore a progress report."""


@pytest.fixture
async def site() -> AsyncIterator[FileServer]:
    """Run a web server."""
    async with serve_file() as site:
        yield site


@pytest.fixture
def sources(tmp_path: Path, files: FileOps) -> Iterator[DiskSourceProvider]:
    """Yield a provider with an empty cache."""
    provider = DiskSourceProvider(tmp_path / "sources", files, SystemClock())
    yield provider
    provider.close()


@pytest.fixture
def files(tmp_path: Path) -> FileOps:
    """Return the file operations."""
    return FileOps(tmp_path / "memory")


def only_file(lease: SourceLease) -> Path:
    """Return the only file of a lease."""
    [file] = lease.tree.root.iterdir()
    return file


async def test_download_has_name_time_and_mode(
    site: FileServer, sources: DiskSourceProvider
) -> None:
    reports: list[tuple[int, int]] = []

    lease = await sources.download(
        RemoteFile(site.url("/moved/file")), lambda *counts: reports.append(counts)
    )

    file = only_file(lease)
    assert (file.name, file.read_bytes()) == ("file", CONTENT)
    assert file.stat().st_mtime == 1445412480
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert (len(CONTENT), len(CONTENT)) == reports[-1]


async def test_unchanged_file_is_not_sent_again(
    site: FileServer, tmp_path: Path, files: FileOps
) -> None:
    source = RemoteFile(site.url("/a%20b"))
    for _ in range(2):  # the second time by the next daemon
        sources = DiskSourceProvider(tmp_path / "sources", files, SystemClock())
        lease = await sources.download(source, ignore_progress)
        assert (only_file(lease).name, site.sent) == ("a b", 1)
        lease.release()
        sources.close()


async def test_changed_file_replaces_the_cached_one(
    site: FileServer, sources: DiskSourceProvider
) -> None:
    source = RemoteFile(site.url("/file"))
    before = await sources.download(source, ignore_progress)
    site.content, site.etag = b"new", '"2"'

    after = await sources.download(source, ignore_progress)

    assert only_file(after).read_bytes() == b"new"
    assert only_file(before).read_bytes() == CONTENT
    before.release()
    assert not before.tree.root.exists()
    assert len(sources.list_cached()) == 1


async def test_checksum_is_verified_and_skips_revalidation(
    site: FileServer, sources: DiskSourceProvider
) -> None:
    url = site.url("/file")
    with pytest.raises(ChecksumMismatch, match=DIGEST):
        await sources.download(RemoteFile(url, f"sha256:{'0' * 64}"), ignore_progress)
    assert sources.list_cached() == []

    (await sources.download(RemoteFile(url, DIGEST), ignore_progress)).release()
    assert site.server is not None
    await site.server.close()

    assert (
        only_file(await sources.download(RemoteFile(url, DIGEST), ignore_progress)).read_bytes()
        == CONTENT
    )


@pytest.mark.parametrize(
    ("path", "kind", "message"),
    [
        ("/missing", NotFound, "invalid response status 404 Not Found"),
        ("/broken", Unavailable, "invalid response status 502"),
        ("/short", SkepError, "unexpected EOF"),
    ],
)
async def test_failed_download_reports_the_cause_and_caches_nothing(
    site: FileServer, sources: DiskSourceProvider, path: str, kind: type[SkepError], message: str
) -> None:
    with pytest.raises(kind, match=message):
        await sources.download(RemoteFile(site.url(path)), ignore_progress)

    assert sources.list_cached() == []


async def test_file_beyond_the_limit_is_refused(site: FileServer, tmp_path: Path) -> None:
    cache = SourceCache(tmp_path, SystemClock())

    with pytest.raises(InvalidArgument, match="is larger than"):
        await HttpDownloader(cache, max_bytes=1000).acquire(
            RemoteFile(site.url("/file")), ignore_progress
        )

    assert cache.list_cached() == []
    cache.close()


@pytest.mark.skipif(os.geteuid() != 0, reason="unpacking needs root")
async def test_remote_context_is_an_archive_or_a_dockerfile(
    site: FileServer, sources: DiskSourceProvider
) -> None:
    site.content = gzip.compress(make_tar((entry("d/Dockerfile"), b"FROM scratch")))
    archive = await sources.fetch_context(site.url("/context"), "Dockerfile", ignore_progress)
    site.content, site.etag = b"FROM busybox", '"2"'
    dockerfile = await sources.fetch_context(site.url("/context"), "my.Dockerfile", ignore_progress)

    assert read_files(archive.tree.root) == {"d": "/", "d/Dockerfile": "FROM scratch"}
    assert read_files(dockerfile.tree.root) == {"my.Dockerfile": "FROM busybox"}
    contents = await sources.read(archive.tree, ["d/Dockerfile", ".dockerignore", "d"])
    assert contents == {"d/Dockerfile": b"FROM scratch"}


async def test_here_documents_are_files(sources: DiskSourceProvider) -> None:
    lease = await sources.write_inline_files(
        InlineFiles((("EOF", b"text"), ("*", b"star")), mode=0o755)
    )

    assert read_files(lease.tree.root) == {"EOF": "text", "*": "star"}
    assert stat.S_IMODE((lease.tree.root / "EOF").stat().st_mode) == 0o755
    lease.release()
    assert not lease.tree.root.exists()
    with pytest.raises(InvalidArgument, match="invalid here-document name"):
        await sources.write_inline_files(InlineFiles((("../x", b""),)))


@pytest.fixture
def server(tmp_path: Path) -> Iterator[GitServer]:
    """Run a Git server with one repository, `repo`."""
    root = tmp_path / "served"
    root.mkdir()
    with run_git_daemon(root) as port:
        server = GitServer(root, port)
        server.commit("repo", {"a": "1", "docs/b": "b", "docs/link": "->../a"})
        yield server


async def checkout_files(sources: DiskSourceProvider, git_url: str) -> dict[str, str]:
    """Return the files that a Git URL resolves to."""
    lease = await sources.clone(parse_git_url(git_url), GitCredentials())
    try:
        return read_files(lease.tree.root)
    finally:
        lease.release()


async def test_branch_tag_commit_and_subdir_are_resolved(
    server: GitServer, sources: DiskSourceProvider
) -> None:
    server.git("repo", "tag", "-a", "v1", "-m", "first")
    first = server.git("repo", "rev-parse", "HEAD")
    server.git("repo", "checkout", "-q", "-b", "next")
    server.commit("repo", {"a": "2"})
    server.git("repo", "checkout", "-q", "main")
    server.commit("repo", {"a": "3"})
    repo = f"{server.url}/repo"

    contents = {
        name: (await checkout_files(sources, f"{repo}{name}"))["a"]
        for name in ("", "#v1", "#next", "?branch=next", f"#{first}", f"#{first[:8]}")
    }

    assert list(contents.values()) == ["3", "1", "2", "2", "1", "1"]
    assert await checkout_files(sources, f"{repo}#v1:docs") == {"b": "b", "link": "->../a"}
    for git_url in (f"{repo}#nope", f"{repo}#v1:nope"):
        with pytest.raises(NotFound):
            await checkout_files(sources, git_url)


async def test_cached_commit_needs_no_server(
    server: GitServer, sources: DiskSourceProvider
) -> None:
    commit = server.git("repo", "rev-parse", "HEAD")
    before = await checkout_files(sources, f"{server.url}/repo#{commit}")
    (server.root / "repo").rename(server.root / "gone")

    assert before == await checkout_files(sources, f"{server.url}/repo#{commit}")


async def test_git_directory_is_kept_only_if_asked_for(
    server: GitServer, sources: DiskSourceProvider
) -> None:
    assert (await checkout_files(sources, f"{server.url}/repo")).keys() == {
        "a",
        "docs",
        "docs/b",
        "docs/link",
    }
    git_url = parse_git_url(f"{server.url}/repo", keep_git_dir=True)

    lease = await sources.clone(git_url, GitCredentials())

    assert (lease.tree.root / ".git/HEAD").is_file()


async def test_checksum_names_the_commit(server: GitServer, sources: DiskSourceProvider) -> None:
    commit = server.git("repo", "rev-parse", "HEAD")

    assert await checkout_files(sources, f"{server.url}/repo?branch=main&checksum={commit[:10]}")
    with pytest.raises(InvalidArgument, match="expected checksum to match"):
        await checkout_files(sources, f"{server.url}/repo?branch=main&checksum={'0' * 10}")


async def test_submodules_are_checked_out_except_from_host_paths(
    server: GitServer, sources: DiskSourceProvider
) -> None:
    server.commit("inner", {"x": "x"})
    server.git("repo", "submodule", "-q", "add", f"{server.url}/inner", "sub")
    server.commit("repo", {"c": "c"})

    assert (await checkout_files(sources, f"{server.url}/repo"))["sub/x"] == "x"
    assert "sub/x" not in await checkout_files(sources, f"{server.url}/repo?submodules=0")

    server.commit("bad", {"a": "a"})
    server.git("bad", "submodule", "-q", "add", str(server.root / "inner"), "sub")
    server.commit("bad", {"c": "c"})
    with pytest.raises(InvalidArgument, match="transport 'file' not allowed"):
        await checkout_files(sources, f"{server.url}/bad")
    assert [
        Path(source.description.partition("#")[0]).name for source in sources.list_cached()
    ] == ["repo", "repo"]


async def test_ssh_gets_the_clients_agent_and_no_key_of_the_host(
    server: GitServer, sources: DiskSourceProvider, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A fake `ssh` records its arguments and environment, and runs the remote command locally."""
    fake_ssh = write_files(tmp_path / "bin", {"ssh": f"""#!{sys.executable}
import os, subprocess, sys
open({str(tmp_path / "said")!r}, "w").write(repr((sys.argv, dict(os.environ))))
sys.exit(subprocess.call(sys.argv[-1], shell=True))
"""}) / "ssh"  # fmt: skip
    fake_ssh.chmod(0o755)
    monkeypatch.setenv("PATH", f"{fake_ssh.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("SSH_AUTH_SOCK", "/host/agent")
    git_url = parse_git_url(f"git@host.test:{server.root}/repo")

    lease = await sources.clone(git_url, GitCredentials(agent=Path("/client/agent")))

    assert (lease.tree.root / "a").read_text() == "1"
    recorded = (tmp_path / "said").read_text()
    assert "IdentityAgent=/client/agent" in recorded
    assert "IdentityFile=none" in recorded
    assert "/host/agent" not in recorded


async def test_missing_git_binary_is_reported(
    sources: DiskSourceProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", "/nowhere")

    with pytest.raises(Unsupported, match="git is not installed"):
        await checkout_files(sources, "git://127.0.0.1:1/repo")


async def test_download_keeps_escapes_of_url_and_redirect(
    site: FileServer, sources: DiskSourceProvider
) -> None:
    site.redirects = {"/first": "/signed/a%2Fb c?key=KEY%2F2026%3A1%2C"}

    await sources.download(RemoteFile(f"{site.url('/first')}?a=b%2Fc"), ignore_progress)

    targets = [target for target, _ in site.requests]
    assert targets == ["/first?a=b%2Fc", "/signed/a%2Fb%20c?key=KEY%2F2026%3A1%2C"]


async def test_authorization_is_sent_to_the_first_server_only(
    site: FileServer, sources: DiskSourceProvider
) -> None:
    async with serve_file() as storage:
        site.redirects = {"/first": "/second", "/second": storage.url("/file")}

        await sources.download(RemoteFile(site.url("/first")), ignore_progress, "Bearer token")

    assert site.requests == [("/first", "Bearer token"), ("/second", "Bearer token")]
    assert storage.requests == [("/file", "")]


async def test_redirect_loop_is_refused(site: FileServer, sources: DiskSourceProvider) -> None:
    site.redirects = {"/loop": "/loop"}

    with pytest.raises(InvalidArgument, match="stopped after 10 redirects"):
        await sources.download(RemoteFile(site.url("/loop")), ignore_progress)


def files_containing(root: Path, text: bytes) -> list[Path]:
    """Return the regular files below a directory that contain a text."""
    # A thread deletes discarded checkouts; the search must not run beside it.
    wait_until(lambda: not any((root / "trash").iterdir()), "the trash to be empty")
    return [path for path in root.rglob("*") if path.is_file() and text in path.read_bytes()]


async def test_download_password_is_sent_but_not_stored(
    site: FileServer, sources: DiskSourceProvider, tmp_path: Path
) -> None:
    await sources.download(
        RemoteFile(site.url("/file").replace("//", "//ci:s3cret@")), ignore_progress
    )

    assert site.requests == [("/file", "Basic Y2k6czNjcmV0")]
    assert files_containing(tmp_path / "sources", b"s3cret") == []


async def test_git_password_is_in_no_file_and_no_error(
    server: GitServer, sources: DiskSourceProvider, tmp_path: Path
) -> None:
    server.commit("inner", {"x": "x"})
    server.git("repo", "submodule", "-q", "add", "../inner", "sub")
    server.commit("repo", {"c": "c"})
    async with serve_git_http(server.root, "ci:s3cret") as host:
        url = f"http://ci:s3cret@{host}/repo"

        lease = await sources.clone(parse_git_url(url, keep_git_dir=True), GitCredentials())
        (server.root / "inner").rename(server.root / "gone")
        with pytest.raises(InvalidArgument) as failure:
            await sources.clone(parse_git_url(url), GitCredentials())

    assert (lease.tree.root / "sub/x").read_text() == "x"
    assert files_containing(tmp_path / "sources", b"s3cret") == []
    assert "s3cret" not in failure.value.message


@pytest.mark.parametrize(
    ("fragment", "described"),
    [("#v1.0", "tags/v1.0"), ("#light", "tags/light"), ("#main", "heads/main"), ("", "heads/main")],
)
async def test_kept_git_directory_has_the_requested_ref(
    server: GitServer, sources: DiskSourceProvider, fragment: str, described: str
) -> None:
    server.git("repo", "tag", "-a", "v1.0", "-m", "first")
    server.git("repo", "tag", "light")
    for suffix in ("#v1.0", fragment):  # the same commit under another ref is another checkout
        git_url = parse_git_url(f"{server.url}/repo{suffix}", keep_git_dir=True)
        lease = await sources.clone(git_url, GitCredentials())

    assert server.git(str(lease.tree.root), "describe", "--all") == described


async def test_full_checksum_is_compared_with_the_ref(
    server: GitServer, sources: DiskSourceProvider
) -> None:
    first = server.git("repo", "rev-parse", "HEAD")
    server.git("repo", "tag", "-a", "v1", "-m", "first")
    server.commit("repo", {"a": "2"})
    pinned = f"{server.url}/repo?checksum={first}"
    files = await checkout_files(sources, f"{pinned}#v1")

    with pytest.raises(NotFound, match="does not contain ref nosuchtag"):
        await checkout_files(sources, f"{pinned}#nosuchtag")
    with pytest.raises(InvalidArgument, match="expected checksum to match"):
        await checkout_files(sources, f"{pinned}#main")
    (server.root / "repo").rename(server.root / "gone")
    assert await checkout_files(sources, f"{pinned}#v1") == files
