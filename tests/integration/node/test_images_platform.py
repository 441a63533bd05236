"""Images for other machines, and what is shown of manifests."""

from __future__ import annotations

import io
import json
import os
import tarfile
from pathlib import Path
from typing import Any

import msgspec
import pytest

from api.errors import NotFound
from engine.core.images.manifest import OciPlatform
from engine.images.history import history
from engine.images.inspect import inspect
from engine.images.list import list_images
from engine.images.remove import remove
from engine.images.save import save
from engine.routes.images import load_lines
from tests.integration.node.image_store import ImageStoreHarness, decode_lines, stream_chunks
from tests.integration.node.images import ImageSpec, busybox_archive, docker_archive, make_layer
from tests.integration.node.node import Node

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

AMD64 = OciPlatform(os="linux", architecture="amd64")
ARM64 = OciPlatform(os="linux", architecture="arm64")
NOW = (1, 56)


async def loaded(tmp_path: Path) -> ImageStoreHarness:
    """Return a store with busybox, for amd64, in it."""
    images = ImageStoreHarness(tmp_path)
    await images.load(busybox_archive())
    return images


async def saved(images: ImageStoreHarness, *platforms: OciPlatform) -> dict[str, bytes]:
    """Return the members of a saved busybox by name."""
    content = b"".join([piece async for piece in save(images.env, ["busybox"], platforms)])
    with tarfile.open(fileobj=io.BytesIO(content)) as tar:
        files = {entry.name: tar.extractfile(entry) for entry in tar if entry.isfile()}
        return {name: file.read() for name, file in files.items() if file is not None}


async def test_manifests_are_shown_when_asked_for(tmp_path: Path) -> None:
    """The digest is the one that a saved archive has; sizes are those of the files."""
    images = await loaded(tmp_path)
    blobs = tmp_path / "images" / "blobs" / "sha256"
    stored = sum(path.stat().st_size for path in blobs.iterdir())

    (row,) = list_images(images.env, {}, manifests=True, version=NOW)
    shown: dict[str, Any] = msgspec.to_builtins(row)["Manifests"][0]
    inspected = msgspec.to_builtins(
        inspect(images.env, "busybox", version=NOW, manifests=True)
    )["Manifests"]  # fmt: skip

    members = await saved(images)
    assert [shown] == inspected
    assert shown["ID"] == json.loads(members["index.json"])["manifests"][0]["digest"]
    assert stored + shown["Descriptor"]["size"] == shown["Size"]["Content"]
    assert shown["Size"]["Total"] == shown["Size"]["Content"] + row.Size
    assert ("image", True) == (shown["Kind"], shown["Available"])
    assert {"architecture": "amd64", "os": "linux"} == shown["ImageData"]["Platform"]


async def test_manifests_are_not_shown_to_who_did_not_ask(tmp_path: Path) -> None:
    """Older clients decode strictly."""
    images = await loaded(tmp_path)

    row = msgspec.to_builtins(list_images(images.env, {}, version=NOW)[0])

    assert "Manifests" not in row
    assert "Manifests" not in msgspec.to_builtins(inspect(images.env, "busybox", version=NOW))


async def test_an_image_of_another_platform_is_not_taken_for_the_one_asked_for(
    tmp_path: Path,
) -> None:
    """By no verb: the words name both."""
    images = await loaded(tmp_path)
    words = r"its platform \(linux/amd64\) does not match the specified platform \(linux/arm64\)"

    with pytest.raises(NotFound, match=words):
        inspect(images.env, "busybox", version=NOW, platform=ARM64)
    with pytest.raises(NotFound, match=words):
        history(images.env, "busybox", ARM64)
    with pytest.raises(NotFound, match=words):
        save(images.env, ["busybox"], [ARM64])
    assert await saved(images, ARM64, AMD64) == await saved(images)


async def test_an_image_of_another_platform_is_not_removed(tmp_path: Path) -> None:
    """`docker image rm --platform`: whoever drops the other variant keeps this one."""
    images = await loaded(tmp_path)

    with pytest.raises(NotFound, match="does not match the specified platform"):
        await remove(images.env, "busybox", platforms=[ARM64])

    assert ["busybox:latest"] == list_images(images.env, {}, version=NOW)[0].RepoTags
    assert await remove(images.env, "busybox", platforms=[ARM64, AMD64])


async def test_an_archive_of_another_platform_is_refused_and_leaves_nothing(
    tmp_path: Path,
) -> None:
    """`docker load --platform`."""
    images = ImageStoreHarness(tmp_path)
    empty = images.on_disk()

    with pytest.raises(NotFound, match="does not match the specified platform"):
        await load_lines(images.env, stream_chunks(busybox_archive()), ARM64, quiet=True)
    assert empty == images.on_disk()

    accepted = await load_lines(images.env, stream_chunks(busybox_archive()), AMD64, quiet=True)
    lines = decode_lines(b"".join([line async for line in accepted]))
    assert "Loaded image: busybox:latest\n" == lines[-1]["stream"]


def test_a_container_gets_the_platform_that_was_asked_for(daemon: Node) -> None:
    """Else 404, on which the docker command pulls; by another word for it the image fits."""
    create = ("create", "--pull", "never", "--platform")
    refused = daemon.docker(*create, "linux/arm64", "busybox", check=False)

    assert "its platform (linux/amd64) does not match the specified platform" in refused.stderr
    assert daemon.docker(*create, "linux/x86_64", "busybox").stdout


def test_an_image_for_another_machine_is_taken_with_a_warning(daemon: Node) -> None:
    """Unless it was asked for: emulation may run it."""
    image = ImageSpec(["foreign:1"], [make_layer([])], architecture="riscv64")
    daemon.docker("load", stdin=docker_archive([image]))

    taken = daemon.docker("create", "foreign:1", "sh")
    asked = daemon.docker("create", "--platform", "linux/riscv64", "foreign:1", "sh")
    daemon.remove_containers()
    daemon.docker("rmi", "foreign:1")

    assert "platform (linux/riscv64) does not match the detected host" in taken.stderr
    assert "" == asked.stderr
