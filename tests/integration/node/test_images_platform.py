"""Images of other platforms, and the `Manifests` field of list and inspect."""

from __future__ import annotations

import io
import json
import os
import tarfile
from pathlib import Path
from typing import Any

import msgspec
import pytest

from engine.images.inspect import inspect, list_history
from engine.images.list import list_images
from engine.images.remove import remove
from engine.images.save import save
from engine.routes.images import stream_load
from skep.api.errors import NotFound
from skep.registry.core.manifest import OciPlatform
from tests.integration.node.image_store import ImageStoreHarness, decode_lines, stream_chunks
from tests.integration.node.images import ImageSpec, busybox_archive, docker_archive, make_layer
from tests.integration.node.node import Node

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

AMD64 = OciPlatform(os="linux", architecture="amd64")
ARM64 = OciPlatform(os="linux", architecture="arm64")
API_VERSION = (1, 56)


async def create_store(tmp_path: Path) -> ImageStoreHarness:
    """Return a store that has the amd64 busybox image."""
    images = ImageStoreHarness(tmp_path)
    await images.load(busybox_archive())
    return images


async def save_members(images: ImageStoreHarness, *platforms: OciPlatform) -> dict[str, bytes]:
    """Return the members of a saved busybox by name."""
    content = b"".join([chunk async for chunk in save(images.env, ["busybox"], platforms)])
    with tarfile.open(fileobj=io.BytesIO(content)) as tar:
        files = {entry.name: tar.extractfile(entry) for entry in tar if entry.isfile()}
        return {name: file.read() for name, file in files.items() if file is not None}


async def test_manifests_are_shown_on_request(tmp_path: Path) -> None:
    """The digest matches that of a saved archive, and the sizes match the files."""
    images = await create_store(tmp_path)
    blobs = tmp_path / "images" / "blobs" / "sha256"
    stored = sum(path.stat().st_size for path in blobs.iterdir())

    (row,) = list_images(images.env, {}, manifests=True, version=API_VERSION)
    summary: dict[str, Any] = msgspec.to_builtins(row)["Manifests"][0]
    inspected = msgspec.to_builtins(
        inspect(images.env, "busybox", version=API_VERSION, manifests=True)
    )["Manifests"]  # fmt: skip

    members = await save_members(images)
    assert inspected == [summary]
    assert summary["ID"] == json.loads(members["index.json"])["manifests"][0]["digest"]
    assert stored + summary["Descriptor"]["size"] == summary["Size"]["Content"]
    assert summary["Size"]["Total"] == summary["Size"]["Content"] + row.Size
    assert (summary["Kind"], summary["Available"]) == ("image", True)
    assert summary["ImageData"]["Platform"] == {"architecture": "amd64", "os": "linux"}


async def test_manifests_are_omitted_by_default(tmp_path: Path) -> None:
    """Older clients decode strictly."""
    images = await create_store(tmp_path)

    row = msgspec.to_builtins(list_images(images.env, {}, version=API_VERSION)[0])

    assert "Manifests" not in row
    assert "Manifests" not in msgspec.to_builtins(
        inspect(images.env, "busybox", version=API_VERSION)
    )


async def test_platform_mismatch_fails_inspect_history_and_save(
    tmp_path: Path,
) -> None:
    """The message names both platforms."""
    images = await create_store(tmp_path)
    message = r"its platform \(linux/amd64\) does not match the specified platform \(linux/arm64\)"

    with pytest.raises(NotFound, match=message):
        inspect(images.env, "busybox", version=API_VERSION, platform=ARM64)
    with pytest.raises(NotFound, match=message):
        list_history(images.env, "busybox", ARM64)
    with pytest.raises(NotFound, match=message):
        save(images.env, ["busybox"], [ARM64])
    assert await save_members(images, ARM64, AMD64) == await save_members(images)


async def test_rm_with_another_platform_keeps_the_image(tmp_path: Path) -> None:
    images = await create_store(tmp_path)

    with pytest.raises(NotFound, match="does not match the specified platform"):
        await remove(images.env, "busybox", platforms=[ARM64])

    assert list_images(images.env, {}, version=API_VERSION)[0].RepoTags == ["busybox:latest"]
    assert await remove(images.env, "busybox", platforms=[ARM64, AMD64])


async def test_load_with_another_platform_is_refused_and_leaves_nothing(
    tmp_path: Path,
) -> None:
    images = ImageStoreHarness(tmp_path)
    empty = images.on_disk()

    with pytest.raises(NotFound, match="does not match the specified platform"):
        await stream_load(images.env, stream_chunks(busybox_archive()), [ARM64], quiet=True)
    assert empty == images.on_disk()

    accepted = await stream_load(images.env, stream_chunks(busybox_archive()), [AMD64], quiet=True)
    lines = decode_lines(b"".join([line async for line in accepted]))
    assert lines[-1]["stream"] == "Loaded image: busybox:latest\n"


def test_create_requires_the_requested_platform(daemon: Node) -> None:
    """A mismatch gets 404, which makes the CLI pull. Aliases such as x86_64 match."""
    create = ("create", "--pull", "never", "--platform")
    refused = daemon.docker(*create, "linux/arm64", "busybox", check=False)

    assert "its platform (linux/amd64) does not match the specified platform" in refused.stderr
    assert daemon.docker(*create, "linux/x86_64", "busybox").stdout


def test_foreign_platform_image_is_accepted_with_a_warning(daemon: Node) -> None:
    """Emulation may run it. An explicit `--platform` suppresses the warning."""
    image = ImageSpec(["foreign:1"], [make_layer([])], architecture="riscv64")
    daemon.docker("load", stdin=docker_archive([image]))

    implicit = daemon.docker("create", "foreign:1", "sh")
    explicit = daemon.docker("create", "--platform", "linux/riscv64", "foreign:1", "sh")
    daemon.remove_containers()
    daemon.docker("rmi", "foreign:1")

    assert "platform (linux/riscv64) does not match the detected host" in implicit.stderr
    assert explicit.stderr == ""
