"""Names of images for several platforms: what is kept, shown, saved, pushed and removed."""

from __future__ import annotations

import json
import os
import urllib.request
from collections.abc import AsyncIterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import msgspec
import pytest
import pytest_asyncio

from api.errors import Conflict, NotFound
from engine.core.images.manifest import OCI_CONFIG, OCI_INDEX, Descriptor, Manifest, OciPlatform
from engine.core.images.media_types import ACCEPTED_MANIFESTS
from engine.images.create_index import (
    IndexSpec,
    PlatformImage,
    create_index,
    store_attestation,
    store_document,
)
from engine.images.env import ImageUse
from engine.images.inspect import inspect
from engine.images.list import list_images
from engine.images.manifests import manifest_of
from engine.images.prune import prune
from engine.images.push import push
from engine.images.release import restore
from engine.images.remove import remove
from engine.images.save import save
from engine.images.tag import tag
from engine.images.tag_index import tag_index
from tests.integration.node.image_store import EMPTY_STORE, ImageStoreHarness
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.registry import BINARY, run_registry

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

NAME = "docker.io/library/x:latest"
NOW = (1, 56)
AMD64, ARM64 = (OciPlatform(os="linux", architecture=each) for each in ("amd64", "arm64"))
BASE = make_layer([ImageFile("base", b"base")])


@pytest_asyncio.fixture
async def images(tmp_path: Path) -> AsyncIterator[ImageStoreHarness]:
    """Lend a store where `x` names an index: two images, and an attestation of the first."""
    found = ImageStoreHarness(tmp_path)
    for architecture in ("amd64", "arm64"):
        layers = [BASE, make_layer([ImageFile("which", architecture.encode())])]
        await found.load(docker_archive([ImageSpec([], layers, architecture=architecture)]))
    await name(found)
    yield found
    await found.env.uploads.close()
    await found.env.registry.close()
    found.snapshotter.close()


async def name(images: ImageStoreHarness) -> None:
    """Let `x` name all images that are there."""
    env = images.env
    records = sorted(env.store.all(), key=lambda image: image.architecture)
    with ExitStack() as held:
        described, _ = manifest_of(env, records[0])
        config = await store_document(env, b'{"os":"unknown"}', held)
        statement = await store_document(env, b'{"predicate":{}}', held)
        manifest = Manifest(
            schemaVersion=2,
            config=Descriptor(mediaType=OCI_CONFIG, digest=config, size=16),
            layers=[
                Descriptor(mediaType="application/vnd.in-toto+json", digest=statement, size=16)
            ],
        )
        spoken = await store_attestation(env, described, manifest, held)
        parts = [PlatformImage(image=each, platform=each.platform) for each in records]
        parts[0] = PlatformImage(image=records[0], platform=AMD64, attestations=[spoken])
        index = await create_index(env, IndexSpec(image=records[0].id, parts=parts), held)
        await tag_index(env, index, [NAME])


def ids(images: ImageStoreHarness) -> list[str]:
    """Return the ids of all images, that for amd64 first."""
    return [each.id for each in sorted(images.env.store.all(), key=lambda each: each.architecture)]


async def test_one_row_is_shown_and_each_platform_found(images: ImageStoreHarness) -> None:
    """As Docker shows them: the other images are no `<none>` ones, and `--platform` finds them."""
    amd64, arm64 = ids(images)

    (row,) = list_images(images.env, {}, manifests=True, version=NOW)

    manifests = msgspec.to_builtins(row)["Manifests"]
    assert (row.Id, row.RepoTags) == (amd64, ["x:latest"])
    assert ["image", "image", "attestation"] == [each["Kind"] for each in manifests]
    assert manifests[0]["ID"] == manifests[2]["AttestationData"]["For"]
    assert amd64 == inspect(images.env, "x", version=NOW).Id
    assert arm64 == inspect(images.env, "x", version=NOW, platform=ARM64).Id
    with pytest.raises(NotFound):
        inspect(
            images.env, "x", version=NOW, platform=OciPlatform(os="linux", architecture="s390x")
        )


async def test_all_of_it_is_kept_while_it_has_a_name(images: ImageStoreHarness) -> None:
    """From `prune`, from `rmi` of a part, over a restart; and all goes with the last name."""
    before = images.on_disk()
    await tag(images.env, "x", "y", "1")
    await remove(images.env, "x")

    report = await prune(images.env, {})
    with pytest.raises(Conflict, match=r"several platforms that y:1 names: remove that name"):
        await remove(images.env, ids(images)[1], force=True)
    with pytest.raises(Conflict, match="removed together"):
        await remove(images.env, "y:1", platforms=[ARM64])
    await restore(images.env)

    assert report.ImagesDeleted is None
    assert before == images.on_disk()
    assert images.env.store.index_of("y:1") is not None
    await remove(images.env, "y:1")
    assert images.on_disk() == EMPTY_STORE


async def test_containers_of_any_platform_keep_it(images: ImageStoreHarness) -> None:
    """`prune -a` and `rmi` see a container of the other image; by force only that image stays."""
    images.uses.append(ImageUse("c" * 64, ids(images)[1], running=False))

    report = await prune(images.env, {"dangling": ["false"]})
    with pytest.raises(Conflict, match="must force"):
        await remove(images.env, "x")
    await remove(images.env, "x", force=True)

    assert report.ImagesDeleted is None
    assert ["arm64"] == [each.architecture for each in images.env.store.all()]
    images.uses.clear()
    assert (await prune(images.env, {})).SpaceReclaimed == 9
    assert images.on_disk() == EMPTY_STORE


async def test_a_name_that_moves_on_leaves_plain_images(images: ImageStoreHarness) -> None:
    """They can be pruned, with all that only the index needed."""
    await images.load(docker_archive([ImageSpec(["x:latest"], [BASE])]))

    assert 3 == len(list_images(images.env, {}, version=NOW))
    await prune(images.env, {})
    assert (1, 2) == (len(images.on_disk()["layers"]), len(images.on_disk()["blobs"]))


async def test_a_change_by_an_older_release_is_noticed(images: ImageStoreHarness) -> None:
    """It knows no indexes: it moves names and deletes their blobs."""
    index = images.env.store.index_of("x")
    assert index is not None
    images.blobs.path(index.entries[2].descriptor.digest).unlink()

    await restore(images.env)

    assert images.env.store.index_of("x") is None
    assert ("index", NAME) not in images.records.documents
    assert 2 == len(list_images(images.env, {}, version=NOW))


async def saved(images: ImageStoreHarness, *platforms: OciPlatform) -> bytes:
    """Return the archive of `x`."""
    return b"".join([chunk async for chunk in save(images.env, ["x"], platforms)])


async def test_an_archive_carries_all_of_it(images: ImageStoreHarness) -> None:
    """Loaded elsewhere it is the same index; for one platform it is an image alone."""
    whole, both, one = (
        await saved(images), await saved(images, AMD64, ARM64), await saved(images, ARM64),
    )  # fmt: skip
    index, disk = images.env.store.index_of("x"), images.on_disk()
    await remove(images.env, "x")

    assert [{"stream": "Loaded image: x:latest\n"}] == await images.load(whole)

    assert index == images.env.store.index_of("x")
    assert disk["blobs"] == images.on_disk()["blobs"]
    assert whole == both
    await remove(images.env, "x")
    await images.load(one)
    assert images.env.store.index_of("x") is None
    assert "arm64" == images.env.store.resolve("x").architecture


async def test_an_archive_with_a_damaged_part_leaves_nothing(images: ImageStoreHarness) -> None:
    """The second image is refused when the first is there already."""
    archive = await saved(images)
    damaged = archive.replace(b"arm64\0", b"arm65\0")
    await remove(images.env, "x")

    assert archive != damaged
    with pytest.raises(Exception, match="digest"):
        await images.load(damaged)

    assert images.on_disk() == EMPTY_STORE


@pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
async def test_a_push_brings_all_of_it(images: ImageStoreHarness) -> None:
    """With `--platform` one image alone."""
    with run_registry() as registry:
        await tag(images.env, "x", f"{registry.host}/x", "all")
        await tag(images.env, "x", f"{registry.host}/x", "one")

        (pushed,) = await push(images.env, f"{registry.host}/x", "all", None, None)
        await push(images.env, f"{registry.host}/x", "one", ARM64, None)

        found = manifest(registry.host, "all")
        index = images.env.store.index_of("x")
        assert index is not None
        assert (pushed.digest, OCI_INDEX) == (index.descriptor.digest, found["mediaType"])
        assert ["amd64", "arm64", "unknown"] == [
            each["platform"]["architecture"] for each in found["manifests"]
        ]
        for each in found["manifests"]:
            assert manifest(registry.host, each["digest"])["layers"]
        assert "layers" in manifest(registry.host, "one")
        assert index == images.env.store.index_of(f"{registry.host}/x@{pushed.digest}")


def manifest(host: str, reference: str) -> dict[str, Any]:
    """Return a manifest of the repository `x`, whose blobs are there."""
    accepted = ", ".join(ACCEPTED_MANIFESTS)
    url = f"http://{host}/v2/x/manifests/{reference}"
    request = urllib.request.Request(url, headers={"Accept": accepted})
    with urllib.request.urlopen(request, timeout=10) as answer:
        found: dict[str, Any] = json.load(answer)
    for blob in found.get("layers", []):
        with urllib.request.urlopen(f"http://{host}/v2/x/blobs/{blob['digest']}", timeout=10):
            pass
    return found
