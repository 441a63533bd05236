"""Local digests, and indexes of which only some platforms are stored."""

import asyncio
import json

import pytest

from engine.images.attestations import list_attestations
from engine.images.env import ContainerImageRef
from engine.images.inspect import inspect
from engine.images.list import list_images
from engine.images.load import load
from engine.images.pull import pull
from engine.images.push import push
from engine.images.refresh import refresh_tag
from engine.images.release import restore
from engine.images.remove import prune, remove
from engine.images.save import save
from engine.images.tag import tag
from engine.routes.images import stream_pull
from skep.api.errors import Conflict, NotFound
from skep.registry.core.manifest import OciPlatform
from tests.integration.node import image_archives
from tests.integration.node.image_archives import tag_as_index
from tests.integration.node.image_store import EMPTY_STORE, ImageStoreHarness, stream_chunks
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.registry import BINARY

pytestmark = pytest.mark.skipif(BINARY is None, reason="needs docker-registry")

VERSION = (1, 56)
LAYERS = {arch: make_layer([ImageFile(arch, b"x")]) for arch in ("amd64", "arm64", "s390x")}
AMD64, ARM64, S390X = (OciPlatform(os="linux", architecture=arch) for arch in LAYERS)


@pytest.fixture(scope="module")
def name(registry):
    """Return the tag of an index with three platforms."""
    return publish(registry, "many")


@pytest.fixture
async def images(tmp_path):
    store = ImageStoreHarness(tmp_path)
    yield store
    await store.env.uploads.close()
    await store.env.transfers.close()
    await store.env.registry.close()
    store.snapshotter.close()


def publish(registry, repository, config=None):
    pushed = {
        arch: registry.push(repository, arch, [layer], architecture=arch, config=config)
        for arch, layer in LAYERS.items()
    }
    registry.push_index(repository, "1", pushed)
    return f"{registry.host}/{repository}:1"


async def pull_platforms(images, name, *architectures):
    await asyncio.gather(*(pull(images.env, name, "", arch, None) for arch in architectures))


def show(images, ref):
    return inspect(images.env, ref, version=VERSION, manifests=True)


def list_available(images, ref):
    return [
        manifest.ImageData.Platform.architecture if manifest.ImageData else manifest.Kind
        for manifest in show(images, ref).Manifests
        if manifest.Available
    ]


async def save_and_remove(images, ref):
    archive = b"".join([chunk async for chunk in save(images.env, [ref])])
    await remove(images.env, ref)
    assert images.on_disk() == EMPTY_STORE
    return archive


@pytest.mark.parametrize("layers", ["plain plain", "gzip plain", "gzip gzip"])
async def test_local_and_pushed_digests_survive_save_and_load(images, registry, layers):
    await images.load(image_archives.docker_archive(layers.split()))
    target = f"{registry.host}/app:1"
    await tag(images.env, "app:1", target, "")
    await remove(images.env, "app:1")
    [local] = show(images, target).RepoDigests
    [first] = await push(images.env, target, "", None, None)
    assert show(images, local).RepoDigests == [f"{registry.host}/app@{first.digest}"]
    assert local.endswith(first.digest) == (layers == "gzip gzip")

    await images.load(await save_and_remove(images, target))

    assert show(images, target).RepoDigests == [local]
    if layers != "gzip plain":  # the archive lacks the original gzip blob
        assert await push(images.env, target, "", None, None) == [first]


async def test_manifest_with_zstd_survives_save_and_load(images):
    archive, digest = image_archives.oci_archive(["gzip", "zstd"])
    await images.load(archive)

    await images.load(await save_and_remove(images, "app:1"))

    assert show(images, "app:1").RepoDigests == [f"app@{digest}"]


async def test_removal_by_local_digest_takes_the_tags_of_that_repository(images):
    await images.load(docker_archive([ImageSpec(["a:1", "a:2", "b:1"], [LAYERS["amd64"]])]))
    in_a, in_b = show(images, "a:1").RepoDigests

    assert [item.Untagged for item in await remove(images.env, in_a)] == ["a:1", "a:2"]

    with pytest.raises(NotFound):
        show(images, in_a)
    await save_and_remove(images, in_b)


async def test_concurrent_pulls_share_a_name_and_survive_restart_and_prune(images, name):
    await pull_platforms(images, name, "arm64", "amd64")
    await restore(images.env)
    await prune(images.env, {})

    [row] = list_images(images.env, {}, manifests=True, version=VERSION)
    assert [manifest.Available for manifest in row.Manifests] == [True, True, False]
    assert row.RepoDigests == [f"{name.removesuffix(':1')}@{row.Descriptor.digest}"]
    assert show(images, name).Architecture == "amd64"
    assert show(images, row.Manifests[1].ID).Architecture == "arm64"
    assert json.loads(images.records.documents["index", name])["image"] != row.Id  # for a downgrade


async def test_pull_keeps_the_platform_that_an_older_release_pulled(images, name):
    await pull_platforms(images, name, "amd64")
    await images.env.store.forget_indexes([*images.env.store.indexes.all()])

    await pull_platforms(images, name, "arm64")

    assert list_available(images, name) == ["amd64", "arm64"]


async def test_moved_tag_loses_its_outdated_platforms(images, registry):
    name = publish(registry, "moving")
    await pull_platforms(images, name, "amd64", "arm64")
    publish(registry, "moving", {"User": "new"})

    await pull_platforms(images, name, "amd64")

    assert list_available(images, name) == ["amd64"]
    await prune(images.env, {})
    await save_and_remove(images, name)


async def test_loads_add_platforms_and_keep_the_digest(images, name):
    await pull_platforms(images, name, "amd64", "arm64")
    descriptor = show(images, name).Descriptor
    archive = await save_and_remove(images, name)

    for platforms, expected in ([S390X, ARM64], ["arm64"]), ([AMD64], ["amd64", "arm64"]):
        assert [image async for image in load(images.env, stream_chunks(archive), platforms)]
        assert (list_available(images, name), show(images, name).Descriptor) == (
            expected,
            descriptor,
        )


async def test_task_pulls_a_digest_that_is_only_local(images, name):
    await pull_platforms(images, name, "amd64")
    await images.load(await save_and_remove(images, name))
    [pinned] = show(images, name).RepoDigests
    assert images.env.store.get_image_id(pinned) is None

    await refresh_tag(images.env, pinned, None)

    assert images.env.store.get_image_id(pinned) == show(images, name).Id


@pytest.mark.parametrize("has_other_blobs", [False, True])
@pytest.mark.parametrize("architectures", [["arm64"], ["amd64", "arm64"], [*LAYERS]])
async def test_push_and_save_have_the_stored_platforms(
    images, name, architectures, has_other_blobs
):
    if has_other_blobs:
        await images.load(docker_archive([ImageSpec([], [LAYERS["arm64"]], architecture="arm64")]))
    await pull_platforms(images, name, *architectures)
    copy, digest = name.replace("many", "copy"), show(images, name).Descriptor.digest
    await tag(images.env, name, copy, "")
    await remove(images.env, name)

    [pushed] = await push(images.env, copy, "", None, None)

    assert (pushed.digest == digest) == (len(architectures) == 3 and not has_other_blobs)
    await images.load(await save_and_remove(images, copy))
    assert list_available(images, copy) == architectures
    await remove(images.env, copy)
    await pull_platforms(images, copy, *architectures)
    assert list_available(images, copy) == architectures


async def test_platforms_are_removed_one_by_one(images, name):
    await pull_platforms(images, name, "amd64", "arm64")
    before = show(images, name)
    images.uses.append(ContainerImageRef("c" * 64, before.Id, running=False))
    with pytest.raises(Conflict, match="container"):
        await remove(images.env, name, platforms=[AMD64])
    with pytest.raises(NotFound):
        await remove(images.env, name, platforms=[S390X])
    images.uses.clear()

    (manifest,) = (
        entry.listed.digest
        for entry in images.env.store.find_index(name).entries
        if entry.image == before.Id
    )

    items = await remove(images.env, name, platforms=[AMD64])
    await restore(images.env)

    assert items[0].Deleted == manifest
    after = show(images, name)
    assert (after.Architecture, after.RepoDigests) == ("arm64", before.RepoDigests)
    await remove(images.env, name, platforms=[ARM64])
    assert images.on_disk() == EMPTY_STORE


async def test_base_image_pull_gives_a_local_image_no_registry_digest(images, name):
    await images.load(docker_archive([ImageSpec([name], [LAYERS["s390x"]])]))
    local_id = show(images, name).Id

    await pull(images.env, name, "", "arm64", None, keep_other_platforms=True)

    assert list_available(images, name) == ["amd64", "arm64"]
    assert images.env.store.references(local_id) == [name]
    assert len(list_images(images.env, {}, version=VERSION)) == 1
    await save_and_remove(images, name)


async def test_damaged_attestation_only_warns_in_a_pull(images, registry):
    await images.load(docker_archive([ImageSpec([], [LAYERS["amd64"]])]))
    await tag_as_index(images)
    name = f"{registry.host}/attested:1"
    await tag(images.env, "x", name, "")
    await push(images.env, name, "", None, None)
    registry.blob_file(images.env.store.find_index("x").entries[1].layers[0]).write_bytes(b"x" * 16)
    await prune(images.env, {"dangling": ["false"]})

    lines = b"".join([line async for line in await stream_pull(images.env, name, "", "", None)])

    assert b"attestations were not pulled" in lines
    assert list_available(images, name) == ["amd64"]
    assert await list_attestations(images.env, name) == []
    await save_and_remove(images, name)


async def test_one_prune_removes_platforms_that_have_tags_of_their_own(images, name):
    for architecture in ("s390x", "arm64", "amd64"):
        await pull_platforms(images, name, architecture)
        await tag(images.env, name, f"copy:{architecture}", "")

    await prune(images.env, {"dangling": ["false"]})

    assert images.on_disk() == EMPTY_STORE


async def test_pull_reports_that_the_name_defaults_to_another_platform(images, name):
    notice = b"defaults to linux/amd64: select the pulled image with --platform linux/arm64"

    for architecture, is_reported in (("arm64", False), ("amd64", False), ("arm64", True)):
        stream = await stream_pull(images.env, name, "", architecture, None)
        assert (notice in b"".join([line async for line in stream])) == is_reported
