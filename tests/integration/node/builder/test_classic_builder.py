"""Images built without BuildKit: by docker-py, and by the docker command with it turned off."""

from __future__ import annotations

import gzip
import io
import lzma
import subprocess
import tarfile
import threading
from collections.abc import Callable, Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import zstandard
from docker.client import DockerClient
from docker.errors import APIError, BuildError

from tests.integration.node.node import Node

CLASSIC = {"DOCKER_BUILDKIT": "0"}
COPIES = "FROM busybox\nCOPY x /\n"


def packed(**files: str) -> bytes:
    """Return a tar of files."""
    found = io.BytesIO()
    with tarfile.open(fileobj=found, mode="w") as tar:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            tar.addfile(entry, io.BytesIO(text.encode()))
    return found.getvalue()


@pytest.fixture
def client(daemon: Node) -> Iterator[DockerClient]:
    """Lend docker-py on the shared daemon."""
    client = daemon.api()
    yield client
    client.close()


@pytest.fixture
def context(tmp_path: Path) -> Path:
    """Return a folder with a Dockerfile and what it copies."""
    (tmp_path / "Dockerfile").write_text(
        "ARG BASE=busybox\nFROM $BASE AS make\nARG WORD=none\nRUN echo $WORD > /made\n"
        "FROM busybox\nENV GREETING=hello\nCOPY --from=make /made /\nCOPY . /all/\n"
        "WORKDIR /all\nCMD cat /made\n"
    )
    (tmp_path / ".dockerignore").write_text("*.tmp\nDockerfile\n")
    (tmp_path / "kept").write_text("kept\n")
    (tmp_path / "gone.tmp").write_text("gone")
    return tmp_path


def test_docker_py_builds_an_image(client: DockerClient, context: Path) -> None:
    image, lines = client.images.build(
        path=str(context), tag="py:1", buildargs={"WORD": "said"}, labels={"by": "test"}, rm=True
    )

    assert ["py:1"] == image.tags
    assert "test" == image.labels["by"]
    assert b"said\n" == client.containers.run(image, remove=True)
    assert b"kept\n" == client.containers.run(image, "ls /all", remove=True)
    shown = "".join(line.get("stream", "") for line in lines)
    assert "Step 1/9 : FROM $BASE AS make\n" in shown
    assert shown.endswith(f"Successfully built {image.id[7:19]}\nSuccessfully tagged py:1\n")


def test_docker_py_builds_from_a_dockerfile_alone(client: DockerClient) -> None:
    image, _ = client.images.build(fileobj=io.BytesIO(b"FROM busybox\nRUN touch /x\n"))

    assert b"/x\n" == client.containers.run(image, "ls /x", remove=True)


def test_docker_py_raises_what_went_wrong(client: DockerClient) -> None:
    """A failed command after lines of output, a mistake in the file before any."""
    with pytest.raises(BuildError) as failed:
        client.images.build(fileobj=io.BytesIO(b"FROM busybox\nRUN echo why; exit 3\n"))
    with pytest.raises(APIError) as refused:
        client.images.build(fileobj=io.BytesIO(b"FROM busybox\nRUNN x\n"))

    assert "returned a non-zero code: 3" in failed.value.msg
    assert "why\n" in [line.get("stream") for line in failed.value.build_log]
    assert 400 == refused.value.status_code
    assert "unknown instruction: RUNN (did you mean RUN?)" in refused.value.explanation


def test_docker_command_builds_without_buildkit(daemon: Node, context: Path) -> None:
    first = daemon.docker("build", "-t", "cli:1", str(context), environment=CLASSIC)
    (context / "other").write_text("")
    second = daemon.docker("build", "-q", "-t", "cli:2", str(context), environment=CLASSIC)

    assert "Successfully tagged cli:1\n" in first.stdout
    assert "sha256:" == second.stdout[:7]
    assert "none\n" == daemon.docker("run", "--rm", "cli:2").stdout
    assert "kept\nother\n" == daemon.docker("run", "--rm", "cli:2", "ls").stdout


def test_second_build_comes_from_the_cache(daemon: Node, context: Path) -> None:
    daemon.docker("build", "-t", "cached:1", str(context), environment=CLASSIC)
    second = daemon.docker("build", "-t", "cached:2", str(context), environment=CLASSIC)

    assert 7 == second.stdout.count(" ---> Using cache\n")
    ids = daemon.docker("images", "-q", "--no-trunc", "cached").stdout.split()
    assert 1 == len(set(ids))


def test_dockerfile_may_lie_elsewhere(
    daemon: Node, context: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """Outside of the context, or on standard input with it or alone."""
    outside = tmp_path_factory.mktemp("outside") / "file"
    outside.write_text("FROM busybox\nCOPY kept /\n")

    daemon.docker("build", "-f", str(outside), "-t", "o:1", str(context), environment=CLASSIC)
    daemon.docker(
        "build", "-f", "-", "-t", "o:2", str(context),
        stdin=outside.read_bytes(), environment=CLASSIC,
    )  # fmt: skip
    daemon.docker(
        "build", "-t", "o:3", "-", stdin=b"FROM busybox\nRUN touch /kept", environment=CLASSIC
    )

    for tag in ("o:1", "o:2", "o:3"):
        assert "/kept\n" == daemon.docker("run", "--rm", tag, "ls", "/kept").stdout


@pytest.mark.parametrize("compress", [gzip.compress, lzma.compress, zstandard.compress])
def test_contexts_come_compressed(client: DockerClient, compress: Callable[[bytes], bytes]) -> None:
    content = io.BytesIO(compress(packed(Dockerfile=COPIES, x="found\n")))

    image, _ = client.images.build(fileobj=content, custom_context=True)

    assert b"found\n" == client.containers.run(image, "cat /x", remove=True)


def test_prune_frees_what_only_builds_use(client: DockerClient) -> None:
    client.images.build(
        fileobj=io.BytesIO(b"FROM busybox\nRUN dd if=/dev/zero of=/x bs=1M count=3\n")
    )
    client.images.prune()

    pruned = client.api.prune_builds(all=True)

    assert pruned["CachesDeleted"]
    assert pruned["SpaceReclaimed"] >= 3 << 20


@pytest.fixture
def served(tmp_path: Path) -> Iterator[str]:
    """Serve a folder over http; return its address."""
    handler = partial(SimpleHTTPRequestHandler, directory=str(tmp_path))
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


def test_context_is_fetched_from_an_address(
    client: DockerClient, tmp_path: Path, served: str
) -> None:
    """A Dockerfile alone, a tar, a git repository."""
    (tmp_path / "file").write_text("FROM busybox\nRUN echo one >/x\n")
    (tmp_path / "all.tar.gz").write_bytes(gzip.compress(packed(Dockerfile=COPIES, x="two\n")))
    repository = tmp_path / "r.git"
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub" / "Dockerfile").write_text(COPIES)
    (tmp_path / "sub" / "x").write_text("three\n")
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@b", "-C", str(tmp_path)]
    for command in (
        "init -q -b main .",
        "add sub",
        "commit -qm x",
        f"clone -q --bare . {repository}",
    ):
        subprocess.run([*git, *command.split()], check=True)
    subprocess.run(["git", "-C", str(repository), "update-server-info"], check=True)

    for address, expected in (
        (f"{served}/file", b"one\n"),
        (f"{served}/all.tar.gz", b"two\n"),
        (f"{served}/r.git#main:sub", b"three\n"),
    ):
        image, lines = client.images.build(path=address)
        assert expected == client.containers.run(image, "cat /x", remove=True)
        assert any(line.get("stream", "").startswith("Step 1/2 : FROM") for line in lines)
