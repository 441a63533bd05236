"""Malicious image archives are refused or confined, and leave nothing behind.

tests/SECURITY.md lists these attacks. test_images_unpack.py covers single layers.
"""

from __future__ import annotations

import gzip
import io
import json
import os
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.integration.node.daemon_health import UnixConnection, assert_stays_healthy
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_archive,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.integration.node.node import Node
from tests.support.waiting import wait_until


def _tar(*entries: tuple[str, bytes | str]) -> bytes:
    """Return a tar of files, and of links where the content is a string."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, content in entries:
            entry = tarfile.TarInfo(name)
            if isinstance(content, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, content
                tar.addfile(entry)
            else:
                entry.size = len(content)
                tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def _manifest(config: str, *layers: str) -> bytes:
    return json.dumps([{"Config": config, "RepoTags": ["evil:1"], "Layers": layers}]).encode()


_BOMB_CONFIG = json.dumps(
    {
        "architecture": "amd64",
        "os": "linux",
        "rootfs": {"type": "layers", "diff_ids": ["sha256:" + "0" * 64]},
    }
).encode()
REFUSED: dict[str, Callable[[], bytes]] = {
    "no tar": lambda: b"\x00\x01" * 4096,
    "empty": lambda: b"",
    "empty tar": _tar,
    "cut": lambda: busybox_archive()[:600_000],
    "names outside": lambda: _tar(("manifest.json", _manifest("../../etc/passwd", "/etc/shadow"))),
    "link to the host": lambda: _tar(
        ("c.json", "/etc/passwd"),
        ("l.tar", "/etc/shadow"),
        ("manifest.json", _manifest("c.json", "l.tar")),
    ),
    "manifest is a list of nothing": lambda: _tar(("manifest.json", b"[null]")),
    "manifest is deep": lambda: _tar(("manifest.json", b"[" * 10**6)),
    "manifest is huge": lambda: _tar(("manifest.json", b" " * (64 << 20) + b"[]")),
    "layer is a bomb": lambda: _tar(
        ("c.json", _BOMB_CONFIG),
        ("l.tar", gzip.compress(b"\0" * (256 << 20))),
        ("manifest.json", _manifest("c.json", "l.tar")),
    ),
    "layer writes outside": lambda: docker_archive(
        [ImageSpec(["evil:1"], [make_layer([ImageFile("../../../escaped", b"x")])])]
    ),
    "nested gzip": lambda: gzip.compress(gzip.compress(gzip.compress(busybox_archive()))),
}  # fmt: skip


@pytest.mark.parametrize("name", REFUSED)
def test_hostile_archive_is_refused(daemon: Node, name: str) -> None:
    content = REFUSED[name]()
    with assert_stays_healthy(daemon), _NoNewFiles(daemon):
        status, response = _post(daemon, "/images/load", content)

        assert status >= 400 or "errorDetail" in response, (status, response[:300])
        assert daemon.docker("images", "-q", "evil").stdout == ""


@pytest.mark.parametrize(
    "content",
    [b"\x00\x01" * 4096, make_layer([ImageFile("../../escaped", b"x")]), busybox_layer()[:700_000]],
    ids=["no tar", "outside", "cut"],
)
def test_hostile_import_is_refused(daemon: Node, content: bytes) -> None:
    with assert_stays_healthy(daemon), _NoNewFiles(daemon):
        status, response = _post(daemon, "/images/create?fromSrc=-&repo=evil&tag=1", content)

        assert status >= 400 or "errorDetail" in response, (status, response[:300])


def test_image_symlinks_cannot_be_used_to_write_to_the_host(daemon: Node, tmp_path: Path) -> None:
    """Neither a later layer entry nor a container can write through such a symlink."""
    outside = tmp_path / "outside"
    outside.mkdir()
    layer = make_layer(
        [ImageFile("door", str(outside)), ImageFile("door/planted", b"x")],
    )
    archive = docker_archive([ImageSpec(["evil:1"], [busybox_layer(), layer])])
    _post(daemon, "/images/load", archive)

    daemon.docker("run", "--rm", "evil:1", "sh", "-c", "echo x > /door/planted", check=False)
    daemon.docker("rmi", "-f", "evil:1", check=False)

    assert list(outside.iterdir()) == []


def _post(node: Node, target: str, content: bytes) -> tuple[int, str]:
    connection = UnixConnection(node, 60)
    connection.request("POST", target, content, {"Content-Type": "application/x-tar"})
    response = connection.getresponse()
    received = response.read().decode()
    connection.close()
    return response.status, received


class _NoNewFiles:
    """Asserts that the block adds no files to the data root."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._before = _list_files(node)

    def __enter__(self) -> None:
        """Do nothing: the constructor has listed the files."""

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        """Compare, unless the test has failed anyway."""
        if kind is None:
            wait_until(
                lambda: _list_files(self._node) <= self._before,
                f"{_list_files(self._node) - self._before} to be gone",
            )


def _list_files(node: Node) -> set[Path]:
    return set(_walk(node.root / "data"))


def _walk(root: Path) -> Iterator[Path]:
    # os.walk skips entries that are deleted meanwhile.
    for directory, names, files in os.walk(root):
        for path in (Path(directory, name) for name in (*names, *files)):
            if "engine.db" not in path.name and "containers" not in path.parts:
                yield path
