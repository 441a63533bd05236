"""Images on a real disk: load, save, import, tag, remove, list, inspect, history, restart."""

from __future__ import annotations

import asyncio
import gzip
import io
import json
import os
import subprocess
import tarfile
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import msgspec
import pytest

from engine.adapters.mounts import detach
from engine.builder.dockerfile.changes import apply_changes
from engine.images.commit import CommitSpec, commit_image, parse_commit_reference
from engine.images.env import ContainerImageRef
from engine.images.import_ import ImportSpec, import_image
from engine.images.inspect import inspect, list_history
from engine.images.list import list_images
from engine.images.load import load
from engine.images.release import restore
from engine.images.remove import prune, remove
from engine.images.save import save
from engine.images.tag import tag
from skep.api.errors import Conflict, Internal, InvalidArgument, NoSuchImage, SkepError
from skep.process.linux import mount
from tests.integration.node.image_store import EMPTY_STORE, ImageStoreHarness, stream_chunks
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer

API_VERSION = (1, 56)
BASE = make_layer([ImageFile("etc/base", b"base", 0o644)], directories=("etc",))
TOP = make_layer([ImageFile("top", b"top")])


def make_archive(*tags: str, layers: tuple[bytes, ...] = (BASE, TOP), **config: object) -> bytes:
    """Return a docker archive of one image."""
    return docker_archive([ImageSpec(tags, layers, config)])


def _dig_holes(path: Path) -> None:
    content = path.read_bytes()
    with path.open("wb") as file:
        for offset in range(0, len(content), 4096):
            if block := content[offset : offset + 4096].rstrip(b"\0"):
                file.seek(offset)
                file.write(block)
        file.truncate(len(content))


async def _save_archive(images: ImageStoreHarness, *refs: str) -> bytes:
    return b"".join([chunk async for chunk in save(images.env, refs)])


async def test_load_reports_tags_and_removing_the_last_tag_frees_everything(
    images: ImageStoreHarness,
) -> None:
    """The messages are Docker's."""
    lines = await images.load(make_archive("a:1", "b:2"))
    first = await remove(images.env, "a:1")
    second = await remove(images.env, "b:2")

    assert lines == [{"stream": "Loaded image: a:1\n"}, {"stream": "Loaded image: b:2\n"}]
    assert [item.Untagged for item in first] == ["a:1"]
    assert len([item for item in second if item.Deleted]) == 3
    assert images.on_disk() == EMPTY_STORE
    assert images.actions() == ["load", "untag", "untag", "delete"]


async def test_untagged_image_is_reported_by_id(images: ImageStoreHarness) -> None:
    lines = await images.load(make_archive())

    (image,) = images.env.store.all()
    assert lines == [{"stream": f"Loaded image ID: {image.id}\n"}]


@pytest.mark.parametrize("step", [100, 65536])
async def test_compressed_archive_loads_with_any_chunk_size(
    images: ImageStoreHarness, step: int
) -> None:
    """The archive is `docker save | gzip`, and its layers are compressed too."""
    inner = make_archive("a:1", layers=(BASE, TOP))
    plain = io.BytesIO()
    with (
        tarfile.open(fileobj=io.BytesIO(inner)) as old,
        tarfile.open(fileobj=plain, mode="w") as new,
    ):
        for member in old:
            content = old.extractfile(member)
            assert content is not None
            data = content.read()
            if member.name.endswith("layer.tar"):
                data = gzip.compress(data)
            member.size = len(data)
            new.addfile(member, io.BytesIO(data))

    lines = await images.load(gzip.compress(plain.getvalue()), step)

    assert lines == [{"stream": "Loaded image: a:1\n"}]


@pytest.mark.parametrize("form", ["gnu", "pax"])
async def test_archive_repacked_as_a_sparse_tar_loads(
    images: ImageStoreHarness, tmp_path: Path, form: str
) -> None:
    """`tar --sparse` keeps the same members, but omits their zeros."""
    layer = make_layer([ImageFile("hole", bytes(4 << 20)), ImageFile("end", b"x")])
    members = tmp_path / "members"
    with tarfile.open(fileobj=io.BytesIO(make_archive("a:1", layers=(BASE, layer)))) as tar:
        tar.extraction_filter = getattr(tarfile, "data_filter", None)  # not in Debian 12
        tar.extractall(members)
    for path in members.rglob("layer.tar"):
        _dig_holes(path)
    command = ["tar", "-C", members, "--sparse", f"--format={form}", "-c", "."]
    result = await asyncio.to_thread(subprocess.run, command, capture_output=True, check=True)

    lines = await images.load(result.stdout)

    assert len(result.stdout) < len(layer)
    assert lines == [{"stream": "Loaded image: a:1\n"}]


async def test_load_accepts_null_layers_and_ignores_a_foreign_manifest_json(
    images: ImageStoreHarness,
) -> None:
    """A manifest.json that is not Docker's must not hide an OCI layout."""
    original, null = b'["bare:1"], "Layers": []', b'["bare:1"],"Layers":null'
    await images.load(
        make_archive("bare:1", layers=()).replace(original, null.ljust(len(original)))
    )
    await images.load(make_archive("a:1"))
    saved = await _save_archive(images, "a:1")
    await remove(images.env, "a:1")

    lines = await images.load(saved.replace(b'[{"Config":', b' {"Config":'))

    assert images.env.store.resolve("bare:1").chain_ids == []
    assert lines == [{"stream": "Loaded image: a:1\n"}]


async def test_committed_image_reports_its_parent(images: ImageStoreHarness) -> None:
    """Older clients get the field while the parent exists, and the commit emits events."""
    await images.load(make_archive("a:1"))
    base = images.env.store.resolve("a:1")
    spec = CommitSpec(base.id, base.config, reference=parse_commit_reference("b", "1"))

    async def write(file: int) -> None:
        os.write(file, make_layer([ImageFile("new", b"x")]))

    image = await commit_image(images.env, spec, write)

    assert base.id == inspect(images.env, "b:1", version=(1, 51)).Parent
    assert [
        row.ParentId for row in list_images(images.env, {"since": [base.id]}, version=API_VERSION)
    ] == [base.id]
    assert images.actions() == ["load", "create", "tag"]
    await remove(images.env, "a:1")
    assert inspect(images.env, image.id, version=(1, 51)).Parent == ""


async def test_image_with_only_a_digest_matches_both_dangling_filters(
    images: ImageStoreHarness,
) -> None:
    """`dangling=false` omits only images that have no reference at all."""
    await images.load(make_archive("a:1"))
    image = images.env.store.resolve("a:1")
    await images.env.store.tag(f"docker.io/library/a@{image.id}", image)
    await images.env.store.untag(["docker.io/library/a:1"])

    for dangling in ("true", "false"):
        assert len(list_images(images.env, {"dangling": [dangling]}, version=API_VERSION)) == 1


@pytest.mark.parametrize(
    ("version", "fields"),
    [((1, 49), {"Env", "OnBuild", "Tty"}), ((1, 51), {"Env", "OnBuild"}), ((1, 52), set())],
)
async def test_unset_fields_are_included_for_older_clients(
    images: ImageStoreHarness, version: tuple[int, int], fields: set[str]
) -> None:
    """Clients before API 1.52 read them without checking for their presence."""
    await images.load(make_archive("a:1", Env=None))

    details = msgspec.to_builtins(inspect(images.env, "a:1", version=version))

    assert fields == {"Env", "OnBuild", "Tty"} & set(details["Config"])
    assert (version < (1, 52)) == ("Parent" in details)


async def test_save_is_reproducible_and_load_keeps_the_id(images: ImageStoreHarness) -> None:
    await images.load(make_archive("a:1", "a:2"))
    image = images.env.store.resolve("a:1")
    first = await _save_archive(images, "a")
    second = await _save_archive(images, "a")
    await remove(images.env, "a:1")
    await remove(images.env, "a:2")

    lines = await images.load(first)

    assert first == second
    assert [line["stream"] for line in lines] == ["Loaded image: a:1\n", "Loaded image: a:2\n"]
    assert images.env.store.resolve("a:2").id == image.id


async def test_saved_archive_loads_as_oci_layout_too(images: ImageStoreHarness) -> None:
    """Without manifest.json, index.json describes the same image."""
    await images.load(make_archive("a:1"))
    saved = await _save_archive(images, "a:1")
    out = io.BytesIO()
    with tarfile.open(fileobj=io.BytesIO(saved)) as old, tarfile.open(fileobj=out, mode="w") as new:
        names = old.getnames()
        for member in old:
            if member.name not in {"manifest.json", "repositories"}:
                new.addfile(member, old.extractfile(member))
    before = images.env.store.resolve("a:1").id
    await remove(images.env, "a:1")

    lines = await images.load(out.getvalue())

    assert {"index.json", "oci-layout", "manifest.json", "repositories"} <= set(names)
    assert lines == [{"stream": "Loaded image: a:1\n"}]
    assert images.env.store.resolve("a:1").id == before


def _tar_of(members: dict[str, bytes]) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for name, content in members.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return out.getvalue()


HOSTILE = {
    "no tar": b"x" * 5000,
    "empty": b"",
    "cut": make_archive("a:1")[:3000],
    "damaged gzip": gzip.compress(make_archive("a:1"))[:-900],
    "nested gzip": gzip.compress(gzip.compress(make_archive("a:1"))),
    "no manifest": _tar_of({"x": b"y"}),
    "manifest is no json": _tar_of({"manifest.json": b"{"}),
    "deep json": _tar_of({"manifest.json": b"[" * 1_000_000}),
    "huge manifest": _tar_of({"manifest.json": b" " * (5 << 20)}),
    "missing config": _tar_of(
        {"manifest.json": b'[{"Config":"x.json","RepoTags":["a"],"Layers":[]}]'}
    ),
    "config outside": _tar_of(
        {"manifest.json": b'[{"Config":"../../../../etc/passwd","RepoTags":["a:1"],"Layers":[]}]'}
    ),
    "layer is no tar": make_archive("a:1", layers=(b"rubbish" * 100,)),
    "bad tag": make_archive("A B"),
    "ambiguous index": _tar_of({"index.json": b'{"schemaVersion":2,"manifests":[],"layers":[]}'}),
}


@pytest.mark.parametrize("content", HOSTILE.values(), ids=HOSTILE.keys())
async def test_refused_archive_leaves_nothing(images: ImageStoreHarness, content: bytes) -> None:
    """No blob, layer or temporary file remains."""
    with pytest.raises(SkepError) as refused:
        await images.load(content)

    assert refused.value.http in {400, 404}
    assert images.on_disk() == EMPTY_STORE
    assert images.env.store.all() == []


async def test_wrong_diff_id_is_refused(images: ImageStoreHarness) -> None:
    """The layer's content does not match the diff id in the configuration."""
    content = make_archive("a:1", layers=(TOP,))
    with tarfile.open(fileobj=io.BytesIO(content)) as old:
        files = {m.name: old.extractfile(m).read() for m in old}  # type: ignore[union-attr]  # all are files
    layer = next(name for name in files if name.endswith("layer.tar"))
    files[layer] = BASE

    with pytest.raises(InvalidArgument, match="wrong diff id"):
        await images.load(_tar_of(files))

    assert images.on_disk() == EMPTY_STORE


async def test_aborted_upload_leaves_nothing(images: ImageStoreHarness) -> None:
    content = make_archive("a:1")

    async def aborted_upload() -> AsyncIterator[bytes]:
        yield content[:3000]
        raise ConnectionResetError

    with pytest.raises((ConnectionResetError, SkepError)):
        async for _ in load(images.env, aborted_upload()):
            pass

    assert images.on_disk() == EMPTY_STORE


async def test_concurrent_loads_of_one_image_store_each_layer_once(
    images: ImageStoreHarness,
) -> None:
    await asyncio.gather(*[images.load(make_archive("a:1")) for _ in range(4)])

    assert len(images.on_disk()["layers"]) == 2
    await remove(images.env, "a:1")
    assert images.on_disk() == EMPTY_STORE


async def test_removal_keeps_layers_that_another_image_uses(images: ImageStoreHarness) -> None:
    await images.load(make_archive("a:1", layers=(BASE,)))
    await images.load(make_archive("b:1", layers=(BASE, TOP)))

    await remove(images.env, "b:1")

    assert len(images.on_disk()["layers"]) == 1
    root = await _mount_image(images, "a:1")
    assert (root / "etc/base").read_bytes() == b"base"
    await images.snapshotter.remove("c1")


async def _mount_image(images: ImageStoreHarness, ref: str) -> Path:
    await images.snapshotter.prepare("c1", images.env.store.resolve(ref).chain_ids)
    return await images.snapshotter.mount("c1")


async def test_layers_under_a_container_outlive_the_image(images: ImageStoreHarness) -> None:
    """The rootfs still mounts after a forced removal, and the layers are freed later."""
    await images.load(make_archive("a:1"))
    await images.snapshotter.prepare("c1", images.env.store.resolve("a:1").chain_ids)

    await remove(images.env, "a:1", force=True)
    root = await images.snapshotter.mount("c1")

    assert (root / "top").read_bytes() == b"top"
    await images.snapshotter.remove("c1")
    await restore(images.env)
    assert images.on_disk() == EMPTY_STORE


async def test_removal_conflicts_use_the_docker_messages(images: ImageStoreHarness) -> None:
    """The image is used by a stopped container, by a running one, or has several tags."""
    await images.load(make_archive("a:1"))
    image_id = images.env.store.resolve("a:1").id
    images.uses.append(ContainerImageRef("c" * 64, image_id, running=False))

    with pytest.raises(Conflict) as by_name:
        await remove(images.env, "a:1")
    with pytest.raises(Conflict) as by_id:
        await remove(images.env, image_id[7:19])
    images.uses[0] = ContainerImageRef("c" * 64, image_id, running=True)
    with pytest.raises(Conflict) as running:
        await remove(images.env, image_id[7:19], force=True)
    images.uses.clear()
    await tag(images.env, "a:1", "other/name", "")
    with pytest.raises(Conflict) as multi_tag:
        await remove(images.env, image_id)

    short = image_id[7:19]
    assert by_name.value.message == (
        'conflict: unable to remove repository reference "a:1" (must force) - container '
        f"cccccccccccc is using its referenced image {short}"
    )
    assert by_id.value.message == (
        f"conflict: unable to delete {short} (must be forced) - image is being used by stopped "
        "container cccccccccccc"
    )
    assert running.value.message == (
        f"conflict: unable to delete {short} (cannot be forced) - image is being used by running "
        "container cccccccccccc"
    )
    assert multi_tag.value.message == (
        f"conflict: unable to delete {short} (must be forced) - image is referenced in multiple "
        "repositories"
    )


async def test_import_creates_an_image_from_a_rootfs_tar(images: ImageStoreHarness) -> None:
    """The changes, message and tag are applied."""
    changes = ['CMD ["/x"]', "ENV A=1 B='2 3'", "EXPOSE 80"]
    spec = ImportSpec("made", "1", "by hand", partial(apply_changes, changes=changes))
    imported = await import_image(images.env, stream_chunks(gzip.compress(BASE)), spec)

    image = images.env.store.resolve("made:1")
    assert imported == image
    assert image.config.Cmd == ["/x"]
    assert image.config.Env == ["A=1", "B=2 3"]
    assert image.config.ExposedPorts == {"80/tcp": {}}
    assert list_history(images.env, "made:1")[0].Comment == "by hand"


async def test_list_inspect_and_history_agree(images: ImageStoreHarness) -> None:
    """They report the same sizes, tags and layers."""
    await images.load(make_archive("a:1", Labels={"k": "v"}))
    await images.load(make_archive(layers=(BASE,)))

    rows = list_images(images.env, {"reference": ["a"]}, version=API_VERSION)
    dangling = list_images(images.env, {"dangling": ["true"]}, version=API_VERSION)
    labelled = list_images(images.env, {"label": ["k=v"]}, version=API_VERSION)
    details = inspect(images.env, "a:1", version=API_VERSION)
    entries = list_history(images.env, "a:1")

    assert [row.RepoTags for row in rows] == [["a:1"]]
    assert [row.RepoTags for row in dangling] == [[]]
    assert [row.Id for row in labelled] == [details.Id]
    assert rows[0].Size == details.Size == sum(step.Size for step in entries) == 7
    assert [step.Id for step in entries] == [details.Id, "<missing>"]
    assert isinstance(details.RootFS.Layers, list)


async def test_older_api_versions_get_their_legacy_fields(images: ImageStoreHarness) -> None:
    """API 1.43 has VirtualSize, 1.42 has <none> tags, and 1.49 has the full configuration."""
    await images.load(make_archive())

    (old,) = list_images(images.env, {}, version=(1, 42))
    details = inspect(images.env, old.Id, version=(1, 42))

    assert (old.RepoTags, old.RepoDigests) == (["<none>:<none>"], ["<none>@<none>"])
    assert old.VirtualSize == old.Size == details.VirtualSize
    assert hasattr(details.Config, "Hostname")


async def test_restart_restores_images_and_removes_crash_leftovers(
    images: ImageStoreHarness,
) -> None:
    await images.load(make_archive("a:1"))
    before = images.on_disk()
    (images.root / "images/incoming/half").write_bytes(b"x")
    (images.root / "images/blobs/sha256" / ("0" * 64)).write_bytes(b"x")
    (images.root / "layers/new-half/diff").mkdir(parents=True)
    again = ImageStoreHarness(images.root, images.records)

    await again.env.store.load()
    await restore(again.env)

    assert again.env.store.resolve("a:1") == images.env.store.resolve("a:1")
    assert again.on_disk() == before
    again.snapshotter.close()


async def test_moved_tag_leaves_the_old_image_untagged(images: ImageStoreHarness) -> None:
    """The tag refers to the new image, and the old one can be pruned."""
    await images.load(make_archive("a:1", layers=(BASE,)))
    await images.load(make_archive("a:1", layers=(TOP,)))

    report = await prune(images.env, {})

    assert images.env.store.resolve("a:1").diff_ids != []
    assert len(images.env.store.all()) == 1
    assert report.SpaceReclaimed == 4
    assert report.ImagesDeleted is not None


async def test_unknown_names_are_not_found(images: ImageStoreHarness) -> None:
    """The message has the full reference."""
    with pytest.raises(NoSuchImage, match="No such image: nosuch:latest"):
        await remove(images.env, "nosuch")
    with pytest.raises(NoSuchImage):
        save(images.env, ["nosuch"])


@pytest.mark.parametrize("size", [4 << 20, 30 << 20], ids=["arriving", "unpacking"])
async def test_full_disk_is_reported_and_leaves_nothing(tmp_path: Path, size: int) -> None:
    """A compression bomb of zeros fills the disk, and the load is rolled back."""
    mount("skep-test", tmp_path, "tmpfs", 0, f"size={size}")
    try:
        small = ImageStoreHarness(tmp_path)
        bomb = make_archive("a:1", layers=(make_layer([ImageFile("zeros", bytes(20 << 20))]),))

        with pytest.raises(Internal, match=r"(?i)no space left on device"):
            await small.load(gzip.compress(bomb))

        assert small.on_disk() == EMPTY_STORE
        small.snapshotter.close()
    finally:
        detach(tmp_path)


async def test_failed_database_write_leaves_nothing(images: ImageStoreHarness) -> None:
    """No layer or blob remains."""
    images.records.is_failing = True

    with pytest.raises(SkepError):
        await images.load(make_archive("a:1"))

    images.records.is_failing = False
    assert images.on_disk() == EMPTY_STORE
    assert json.loads("[]") == images.env.store.all()
