"""A volume's files come back as they were, and only complete snapshots count."""

import json
import os
import stat
import struct

import pytest
from msgspec.structs import replace

from agent.data.restic.client import read_version
from agent.data.restic.core.failures import IncompleteSnapshot
from engine.core.id_maps import IdMaps
from engine.volumes.staging import VolumeMounted
from skep.api.errors import Internal
from skep.api.types.data import volume_steps as steps
from tests.integration.node.restic.harness import run_node

pytestmark = pytest.mark.usefixtures("restic_version")

ACL = "system.posix_acl_access"
NET_BIND_SERVICE = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0)


def build_acl(uid):
    entries = [(1, 6, -1), (2, 4, uid), (4, 4, -1), (0x10, 4, -1), (0x20, 0, -1)]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def remap(first):
    return IdMaps.from_text(f"0:{first}:65536;0:{first}:65536;")


def fill(root):
    (root / "empty").mkdir(mode=0o1777)
    for name in ("plain", "-a b\n*", os.fsdecode(b"caf\xe9"), "setuid", "capable"):
        (root / name).write_text(ascii(name))
        os.chown(root / name, 70, 71)
    (root / "setuid").chmod(0o4750)
    os.setxattr(root / "capable", "security.capability", NET_BIND_SERVICE)
    os.setxattr(root / "plain", "user.note", b"\0\xff")
    os.setxattr(root / "plain", ACL, build_acl(33))
    os.link(root / "plain", root / "linked")
    (root / "outside").symlink_to("/etc/passwd")
    os.mkfifo(root / "fifo")
    (root / "allocated").write_bytes(bytes(8 << 20))
    with (root / "sparse").open("wb") as file:
        file.seek(32 << 20)
        file.write(b"middle")
        file.truncate(64 << 20)
    os.chown(root, 999, 998)
    root.chmod(0o2710)


def describe(root):
    def describe_file(path):
        status = path.lstat()
        names = os.listxattr(path, follow_symlinks=False)
        content = hash(path.read_bytes()) if stat.S_ISREG(status.st_mode) else None
        return (
            (status.st_mode, status.st_uid, status.st_gid, status.st_nlink, status.st_mtime_ns),
            {name: os.getxattr(path, name, follow_symlinks=False) for name in names},
            os.readlink(path) if path.is_symlink() else content,
        )

    return {str(path.relative_to(root)): describe_file(path) for path in (root, *root.iterdir())}


@pytest.mark.parametrize(
    ("create", "is_empty"),
    [
        (lambda path: None, True),
        (lambda path: path.touch(), False),
        (lambda path: path.mkdir(), False),
        (lambda path: path.symlink_to("order-2"), False),
    ],
    ids=["nothing", "file", "folder", "link"],
)
async def test_snapshot_without_bytes_is_empty_only_without_entries(node, create, is_empty):
    create(node.volume / "marker")
    await node.create_repository()

    snapshots = [await node.back_up(), *await node.list_complete()]

    assert [snapshot.is_empty for snapshot in snapshots] == [is_empty, is_empty]


async def test_files_keep_their_metadata_also_with_plain_restic(node, tmp_path):
    fill(node.volume)
    await node.create_repository()

    snapshot = await node.back_up()
    restored, warnings = await node.fetch(snapshot)

    assert await node.list_complete() == [snapshot]
    assert (snapshot.FileCount, snapshot.SizeBytes >> 20, warnings) == (8, 72, [])
    assert describe(restored) == describe(node.volume)
    assert (restored / "sparse").stat().st_blocks * 512 < 2 << 20
    assert (restored / "allocated").stat().st_blocks * 512 >= 8 << 20
    receipt = node.run_restic(
        "dump", "--tag=skep.source=data", "--path=/receipt", "latest", "/receipt"
    )
    node.run_restic("restore", receipt.strip(), "--target", tmp_path / "plain")
    assert describe(tmp_path / "plain/skep-volume") == describe(node.volume)


async def test_hard_links_to_special_files_are_restored(node):
    (node.volume / "symbolic").symlink_to("nowhere")
    (node.volume / "alike").symlink_to("nowhere")
    os.mkfifo(node.volume / "fifo")
    for name in ("symbolic", "fifo"):
        os.link(node.volume / name, node.volume / f"{name}-link", follow_symlinks=False)
    await node.create_repository()

    restored, _ = await node.fetch(await node.back_up())

    assert describe(restored) == describe(node.volume)


async def test_owners_follow_the_mapping_and_another_node_trusts_no_parent(tmp_path):
    folder = tmp_path / "repository"
    async with run_node(folder, id_maps=remap(100_000)) as first:
        (first.volume / "file").write_text("row")
        os.chown(first.volume / "file", 100_070, 100_071)
        os.setxattr(first.volume / "file", ACL, build_acl(100_033))
        await first.create_repository()
        snapshot = await first.back_up()

    async with run_node(folder, id_maps=remap(300_000)) as second:
        restored, _ = await second.fetch(snapshot)
        status = (restored / "file").stat()
        assert (restored.stat().st_uid, status.st_uid, status.st_gid) == (300_000, 300_070, 300_071)
        assert os.getxattr(restored / "file", ACL) == build_acl(300_033)
        empty = await second.back_up(Time="2026-02-01T00:00:00Z")
        assert (empty.FileCount, empty.SizeBytes) == (0, 0)
        assert "parent" not in json.loads(second.run_restic("snapshots", "--json", empty.ID))[0]


async def test_names_that_restic_changes_get_a_warning(node):
    os.symlink(b"caf\xe9", node.volume / "link")
    os.setxattr(node.volume / "link", b"trusted.caf\xe9", b"", follow_symlinks=False)
    await node.create_repository()

    snapshot = await node.back_up()
    restored, warnings = await node.fetch(snapshot)

    assert snapshot.Warnings[-1].endswith("attributes that are not UTF-8, as on link")
    if await read_version() >= (0, 16, 1):
        assert (os.readlink(bytes(restored / "link")), warnings) == (b"caf\xe9", [])
    else:
        assert snapshot.Warnings[0].endswith("install a newer restic to keep link")
        assert snapshot.Warnings[1].endswith("attributes of symbolic links, as of link")
        assert warnings[0].endswith("check link")


async def test_prune_deletes_the_unfinished_snapshots_of_its_own_cluster(node):
    await node.create_repository()
    node.run_restic("backup", __file__)
    await node.back_up(IsWarmUp=True, WriterID="other")
    foreign = node.list_files("snapshots")
    expired = await node.back_up()
    # No system call takes the path of the deepest folder.
    parent = os.open(node.volume, os.O_RDONLY)
    for _ in range(17):
        os.mkdir("d" * 255, dir_fd=parent)
        child = os.open("d" * 255, os.O_RDONLY, dir_fd=parent)
        os.close(parent)
        parent = child
    os.close(parent)

    with pytest.raises(IncompleteSnapshot, match="could not read every file"):
        await node.back_up()

    assert await node.list_complete() == [expired]
    await node.take(steps.ForgetSnapshots, IDs=[expired.ID, "0" * 64], Prune=True, WriterID="w1")
    assert (node.list_files("snapshots"), node.list_files("locks")) == (foreign, [])


async def test_damage_fails_the_check_and_the_restore(node):
    (node.volume / "file").write_bytes(os.urandom(1 << 20))
    await node.create_repository()
    snapshot = await node.back_up()
    await node.take(steps.CheckRepository)
    with pytest.raises(Internal, match="has 1 files, but its backup had 2"):
        await node.fetch(replace(snapshot, FileCount=2))

    pack = max((node.folder / "data").glob("*/*"), key=lambda path: path.stat().st_size)
    with pack.open("r+b") as file:
        file.write(bytes(100))

    with pytest.raises(Internal, match="restic check failed"):
        await node.take(steps.CheckRepository)
    with pytest.raises(Internal, match="restic restore failed"):
        await node.fetch(snapshot)


async def test_snapshot_cannot_write_outside_the_staging_volume(node, tmp_path):
    (outside := tmp_path / "outside").write_text("old")
    await node.create_repository()
    node.run_restic("backup", outside)
    outside.write_text("new")

    with pytest.raises(Internal, match="restic restore failed"):
        await node.fetch(steps.Snapshot(ID=node.list_files("snapshots")[0], Time="", Volume="data"))

    assert outside.read_text() == "new"


async def test_backup_of_a_stopped_volume_refuses_a_running_container(node):
    await node.create_repository()
    await node.start_container()

    with pytest.raises(VolumeMounted):
        await node.back_up(IsStopped=True)
