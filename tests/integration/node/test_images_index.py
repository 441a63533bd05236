"""Multi-platform images (OCI indexes) in list, inspect, save, push and remove."""

from __future__ import annotations

import json
import os
import urllib.request
from collections.abc import AsyncIterator
from copy import copy
from pathlib import Path
from typing import Any

import msgspec
import pytest
import pytest_asyncio

from engine.images.env import ContainerImageRef
from engine.images.inspect import inspect
from engine.images.list import list_images
from engine.images.progress import NO_PROGRESS
from engine.images.push import push
from engine.images.release import restore
from engine.images.remove import prune, remove
from engine.images.save import save
from engine.images.tag import tag
from skep.api.errors import Conflict, Internal, NotFound
from skep.registry.core.manifest import (
    ACCEPTED_MANIFESTS,
    OCI_INDEX,
    OciPlatform,
)
from tests.integration.node.image_archives import AMD64, ARM64, NAME, tag_as_index
from tests.integration.node.image_store import EMPTY_STORE, ImageStoreHarness
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.registry import BINARY, run_registry

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

API_VERSION = (1, 56)
BASE = make_layer([ImageFile("base", b"base")])


@pytest_asyncio.fixture
async def images(tmp_path: Path) -> AsyncIterator[ImageStoreHarness]:
    """Yield a store where `x` is an index of two images and an attestation of the first."""
    store = ImageStoreHarness(tmp_path)
    for architecture in ("amd64", "arm64"):
        layers = [BASE, make_layer([ImageFile("which", architecture.encode())])]
        await store.load(docker_archive([ImageSpec([], layers, architecture=architecture)]))
    await tag_as_index(store)
    yield store
    await store.env.uploads.close()
    await store.env.registry.close()
    store.snapshotter.close()


def image_ids(images: ImageStoreHarness) -> list[str]:
    """Return the ids of all images, amd64 first."""
    return [
        image.id for image in sorted(images.env.store.all(), key=lambda image: image.architecture)
    ]


async def test_index_is_listed_once_and_each_platform_can_be_inspected(
    images: ImageStoreHarness,
) -> None:
    """As in Docker, the other platforms do not appear as `<none>` images."""
    amd64, arm64 = image_ids(images)

    (row,) = list_images(images.env, {}, manifests=True, version=API_VERSION)

    manifests = msgspec.to_builtins(row)["Manifests"]
    assert (row.Id, row.RepoTags) == (amd64, ["x:latest"])
    assert [manifest["Kind"] for manifest in manifests] == ["image", "image", "attestation"]
    assert manifests[0]["ID"] == manifests[2]["AttestationData"]["For"]
    assert amd64 == inspect(images.env, "x", version=API_VERSION).Id
    assert arm64 == inspect(images.env, "x", version=API_VERSION, platform=ARM64).Id
    with pytest.raises(NotFound):
        inspect(
            images.env,
            "x",
            version=API_VERSION,
            platform=OciPlatform(os="linux", architecture="s390x"),
        )


async def test_index_content_is_kept_while_the_index_is_tagged(images: ImageStoreHarness) -> None:
    """It survives `prune`, `rmi` of one image and a restart, and goes with the last tag."""
    before = images.on_disk()
    await tag(images.env, "x", "y", "1")
    await remove(images.env, "x")

    report = await prune(images.env, {})
    with pytest.raises(Conflict, match=r"multi-platform image y:1: remove that reference"):
        await remove(images.env, image_ids(images)[1], force=True)
    await restore(images.env)

    assert report.ImagesDeleted is None
    assert before == images.on_disk()
    assert images.env.store.find_index("y:1") is not None
    await remove(images.env, "y:1")
    assert images.on_disk() == EMPTY_STORE


async def test_container_of_any_platform_protects_the_index(images: ImageStoreHarness) -> None:
    """`prune -a` and `rmi` respect the container. After `rmi -f`, only its image stays."""
    images.uses.append(ContainerImageRef("c" * 64, image_ids(images)[1], running=False))

    report = await prune(images.env, {"dangling": ["false"]})
    with pytest.raises(Conflict, match="must force"):
        await remove(images.env, "x")
    await remove(images.env, "x", force=True)

    assert report.ImagesDeleted is None
    assert [image.architecture for image in images.env.store.all()] == ["arm64"]
    images.uses.clear()
    assert (await prune(images.env, {})).SpaceReclaimed == 9
    assert images.on_disk() == EMPTY_STORE


async def test_retagging_leaves_the_index_images_dangling(images: ImageStoreHarness) -> None:
    """`prune` then deletes them, along with the blobs that only the index needed."""
    await images.load(docker_archive([ImageSpec(["x:latest"], [BASE])]))

    assert len(list_images(images.env, {}, version=API_VERSION)) == 3
    await prune(images.env, {})
    assert (len(images.on_disk()["layers"]), len(images.on_disk()["blobs"])) == (1, 2)


async def test_index_broken_by_an_older_release_is_dropped_at_startup(
    images: ImageStoreHarness,
) -> None:
    """An older release knows no indexes, so it moves their tags and deletes their blobs."""
    index = images.env.store.find_index("x")
    assert index is not None
    images.blobs.path(index.entries[2].descriptor.digest).unlink()

    await restore(images.env)

    assert images.env.store.find_index("x") is None
    assert ("index", NAME) not in images.records.documents
    assert len(list_images(images.env, {}, version=API_VERSION)) == 2


async def save_archive(images: ImageStoreHarness, *platforms: OciPlatform) -> bytes:
    """Return the archive of `x`."""
    return b"".join([chunk async for chunk in save(images.env, ["x"], platforms)])


async def test_save_and_load_preserve_the_index(images: ImageStoreHarness) -> None:
    """Saving a single platform yields a plain image."""
    full = await save_archive(images)
    both = await save_archive(images, AMD64, ARM64)
    single = await save_archive(images, ARM64)
    index, disk = images.env.store.find_index("x"), images.on_disk()
    await remove(images.env, "x")

    assert await images.load(full) == [{"stream": "Loaded image: x:latest\n"}]

    assert index == images.env.store.find_index("x")
    assert disk["blobs"] == images.on_disk()["blobs"]
    assert full == both
    await remove(images.env, "x")
    await images.load(single)
    assert images.env.store.find_index("x") is None
    assert images.env.store.resolve("x").architecture == "arm64"


async def test_archive_with_one_corrupt_image_leaves_nothing(images: ImageStoreHarness) -> None:
    """The second image is refused after the first has been stored."""
    archive = await save_archive(images)
    damaged = archive.replace(b"arm64\0", b"arm65\0")
    await remove(images.env, "x")

    assert archive != damaged
    with pytest.raises(Exception, match="digest"):
        await images.load(damaged)

    assert images.on_disk() == EMPTY_STORE


@pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
async def test_push_uploads_the_whole_index(images: ImageStoreHarness) -> None:
    """With `--platform`, it uploads a single image."""
    with run_registry() as registry:
        await tag(images.env, "x", f"{registry.host}/x", "all")
        await tag(images.env, "x", f"{registry.host}/x", "one")

        (pushed,) = await push(images.env, f"{registry.host}/x", "all", None, None)
        await push(images.env, f"{registry.host}/x", "one", ARM64, None)

        remote_index = fetch_manifest(registry.host, "all")
        index = images.env.store.find_index("x")
        assert index is not None
        assert (index.descriptor.digest, remote_index["mediaType"]) == (pushed.digest, OCI_INDEX)
        assert [manifest["platform"]["architecture"] for manifest in remote_index["manifests"]] == [
            "amd64",
            "arm64",
            "unknown",
        ]
        for manifest in remote_index["manifests"]:
            assert fetch_manifest(registry.host, manifest["digest"])["layers"]
        assert "layers" in fetch_manifest(registry.host, "one")
        assert index == images.env.store.find_index(f"{registry.host}/x@{pushed.digest}")


async def test_push_reports_a_tag_that_it_cannot_read(images, monkeypatch) -> None:
    """A registry limits the downloads of manifests, but not their uploads."""

    async def refuse(*_):
        raise Internal("too many requests")

    messages = []
    progress = copy(NO_PROGRESS)
    progress.report_message = messages.append
    with run_registry() as registry:
        await tag(images.env, "x", f"{registry.host}/x", "one")
        await push(images.env, f"{registry.host}/x", "one", ARM64, None)
        monkeypatch.setattr(images.env.registry, "manifest", refuse)

        await push(images.env, f"{registry.host}/x", "one", ARM64, None, progress)

    assert "Cannot look for attestations to keep: too many requests" in messages


def fetch_manifest(host: str, reference: str) -> dict[str, Any]:
    """Fetch a manifest of the repository `x`, and check that its blobs exist."""
    accepted = ", ".join(ACCEPTED_MANIFESTS)
    url = f"http://{host}/v2/x/manifests/{reference}"
    request = urllib.request.Request(url, headers={"Accept": accepted})
    with urllib.request.urlopen(request, timeout=10) as response:
        document: dict[str, Any] = json.load(response)
    for blob in document.get("layers", []):
        with urllib.request.urlopen(f"http://{host}/v2/x/blobs/{blob['digest']}", timeout=10):
            pass
    return document
