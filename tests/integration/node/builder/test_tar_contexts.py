"""Files, owners, modes and xattrs of tar contexts, compared with dockerd 26.1."""

from __future__ import annotations

import io
import json
import subprocess
import tarfile
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from tests.integration.node.builder.conftest import Project
from tests.support.docker_plugins import needs_plugins

pytestmark = needs_plugins

ATTRIBUTES = {"SCHILY.xattr.user.origin": "web", "SCHILY.xattr.com.apple.provenance": "mac"}
BUILD_FILES = {"Dockerfile", ".dockerignore"}


def context_tar(uid: int) -> bytes:
    """Return a context whose ignore file names a file that is in it."""
    files = {
        "Dockerfile": b"FROM scratch\nCOPY . /\n",
        ".dockerignore": b"listed\nDockerfile\n.dockerignore\n",
        "listed": b"x",
    }
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.uid, entry.gid, entry.mode = len(content), uid, 7, 0o751
            entry.pax_headers = ATTRIBUTES if name == "listed" else {}
            tar.addfile(entry, io.BytesIO(content))
        link = tarfile.TarInfo("link")
        link.type, link.linkname, link.uid = tarfile.SYMTYPE, "/etc/passwd", uid
        tar.addfile(link)
    return archive.getvalue()


def post_build(project: Project, query: str, body: bytes) -> list[dict[str, Any]]:
    """Return the JSON lines of the response to `POST /build`."""
    command = ["curl", "-s", "--unix-socket", str(project.node.socket), "--data-binary", "@-"]
    result = subprocess.run(
        [*command, "-H", "Content-Type: application/x-tar", f"http://node/build?{query}"],
        input=body, capture_output=True, check=True,
    )  # fmt: skip
    return [json.loads(line) for line in result.stdout.splitlines()]


def last_layer(project: Project, image: str) -> dict[str, tarfile.TarInfo]:
    """Return the entries of an image's last layer."""
    assert project.docker("save", "-o", "../saved.tar", image).code == 0
    with tarfile.open(project.directory.parent / "saved.tar") as saved:
        path = json.load(saved.extractfile("manifest.json"))[0]["Layers"][-1]
        with tarfile.open(fileobj=saved.extractfile(path)) as layer:
            return {entry.name: entry for entry in layer}


@pytest.fixture
def site(tmp_path: Path) -> Iterator[str]:
    """Serve the test's directory; yield its URL."""
    handler = partial(SimpleHTTPRequestHandler, directory=str(tmp_path))
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.parametrize("way", ["classic", "classic-url", "post", "post-url", "stdin", "url"])
def test_tar_context_yields_the_same_files_and_owners_as_dockerd(
    project: Project, site: str, tmp_path: Path, way: str
) -> None:
    is_classic, tag = way.startswith("classic"), f"tar-{way}"
    for uid in (1000, 1001):  # the second build must not take the first one's layer
        content, url = context_tar(uid), f"{site}/{uid}.tar"
        (tmp_path / f"{uid}.tar").write_bytes(content)
        query = f"t={tag}&version={1 if is_classic else 2}"
        if way in {"classic", "post"}:
            post_build(project, query, content)
        elif way.endswith("-url"):
            post_build(project, f"{query}&remote={url}", b"")
        elif way == "stdin":
            project.build("-t", tag, context="-", stdin=content.decode())
        else:
            project.build("-t", tag, context=url)

    layer = last_layer(project, tag)

    assert layer.keys() == {"listed", "link", *(() if way == "classic" else BUILD_FILES)}
    file = layer["listed"]
    assert (file.uid, file.gid, file.mode) == (*((0, 0) if is_classic else (1001, 7)), 0o751)
    assert [name for name in file.pax_headers if "xattr" in name] == []
    assert layer["link"].linkname == "/etc/passwd"


def test_body_of_a_buildkit_request_may_be_a_dockerfile(project: Project) -> None:
    lines = post_build(project, "version=2", b"FROM scratch\nLABEL a=b\n")

    assert lines[-1]["id"] == "moby.image.id"


def test_classic_stream_has_cache_lines_stage_ids_and_warnings(project: Project) -> None:
    project.write(
        "FROM busybox AS one\nENV A=classic\nRUN echo $A >/a\n"
        "FROM busybox\nCOPY --from=one /a /b\nLABEL x=y\n"
    )
    context = subprocess.check_output(["tar", "-C", str(project.directory), "-c", "."])
    query = "buildargs=%7B%22BUILDKIT_UNHEARD%22:%221%22%7D"

    first, second = (post_build(project, query, context) for _ in range(2))

    texts = ["".join(line.get("stream", "") for line in lines) for lines in (first, second)]
    assert [text.count("Using cache") for text in texts] == [0, 4]
    assert "[Warning] build argument BUILDKIT_UNHEARD is not supported" in texts[0]
    stage, final = (line["aux"]["ID"] for line in second if "aux" in line)
    assert project.run(stage, "cat /a") == project.run(final, "cat /b") == "classic\n"
