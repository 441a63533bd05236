"""Volumes on a real disk: copy-up preserves metadata, and no path escapes the volume."""

from __future__ import annotations

import os
import stat
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from engine.adapters.large_tree_copy import copy_in_process
from engine.volumes.adapters.disk import LocalVolumeDisk
from skep.api.errors import Internal

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

CAPABILITY = bytes.fromhex("0100000200200000000000000000000000000000")


@pytest.fixture
async def disk(tmp_path: Path) -> AsyncIterator[LocalVolumeDisk]:
    """Yield an empty volume store, and unmount its volumes afterwards."""
    root = tmp_path / "volumes"
    volumes = LocalVolumeDisk(root)
    yield volumes
    await volumes.close()
    for name in os.listdir(root) if root.exists() else []:
        await volumes.unmount(name)


@pytest.fixture
def image(tmp_path: Path) -> Path:
    """Return a rootfs that has every file type in /var/www."""
    root = tmp_path / "root"
    top = root / "var/www"
    top.mkdir(parents=True)
    (top / "page").write_text("hello")
    os.link(top / "page", top / "same-page")
    (top / "tool").write_bytes(b"\x7fELF")
    os.chown(top / "tool", 33, 34)
    os.setxattr(top / "tool", "security.capability", CAPABILITY)
    (top / "tool").chmod(0o4755)
    (top / "link").symlink_to("/etc/passwd")
    os.mkfifo(top / "pipe", 0o640)
    os.mknod(top / "null", stat.S_IFCHR | 0o666, os.makedev(1, 3))
    (top / "null").chmod(0o666)
    (top / "deep/er").mkdir(parents=True)
    os.link(top / "page", top / "deep/er/third-page")
    with (top / "sparse").open("wb") as sparse:
        sparse.seek(8 << 20)
        sparse.write(b"end")
    os.setxattr(top / "deep", "user.note", b"kept")
    os.utime(top / "deep", (1_000, 2_000))
    os.chown(top, 82, 83)
    top.chmod(0o2750)
    return root


async def copy_up_www(disk: LocalVolumeDisk, image: Path, *, is_exclusive: bool = True) -> Path:
    """Copy /var/www up into a new volume, and return the volume's directory."""
    await disk.create("data")
    await disk.copy_up("data", "", image, "/var/www", is_exclusive=is_exclusive)
    return disk.mountpoint("data")


def count_mounts(point: Path) -> int:
    """Return how many mounts are on this directory."""
    return Path("/proc/self/mountinfo").read_text().count(f" {point} ")


@pytest.mark.parametrize("is_exclusive", [True, False])
async def test_copy_up_preserves_all_metadata(
    disk: LocalVolumeDisk, image: Path, is_exclusive: bool
) -> None:
    copy = await copy_up_www(disk, image, is_exclusive=is_exclusive)

    source = image / "var/www"
    for path in [source, *sorted(source.rglob("*"))]:
        expected, actual = path.lstat(), (copy / path.relative_to(source)).lstat()
        fields = ("st_mode", "st_uid", "st_gid", "st_rdev", "st_mtime_ns", "st_nlink")
        assert [getattr(expected, field) for field in fields] == [
            getattr(actual, field) for field in fields
        ], path
    assert (copy / "deep/er/third-page").read_text() == "hello"
    assert (copy / "page").stat().st_ino == (copy / "deep/er/third-page").stat().st_ino
    assert os.readlink(copy / "link") == "/etc/passwd"
    assert os.getxattr(copy / "tool", "security.capability") == CAPABILITY
    assert os.getxattr(copy / "deep", "user.note") == b"kept"


async def test_large_copy_up_runs_in_a_child_process(disk: LocalVolumeDisk, image: Path) -> None:
    """Thousands of files in an image must not block the engine."""
    for number in range(700):
        (image / f"var/www/deep/file-{number}").write_text(str(number))

    content = await copy_up_www(disk, image)

    assert len(os.listdir(content / "deep")) == 701
    assert (content / "deep/file-699").read_text() == "699"
    assert os.getxattr(content / "tool", "security.capability") == CAPABILITY
    assert (content / "page").stat().st_ino == (content / "deep/er/third-page").stat().st_ino
    assert (content.stat().st_uid, stat.S_IMODE(content.stat().st_mode)) == (82, 0o2750)


async def test_copy_process_reports_the_os_error(tmp_path: Path) -> None:
    source, target = tmp_path / "source", tmp_path / "target"
    for directory in (source, target):
        directory.mkdir()
        (directory / "same").mkdir()
    opened = [os.open(directory, os.O_RDONLY | os.O_DIRECTORY) for directory in (source, target)]

    try:
        with pytest.raises(FileExistsError):
            copy_in_process(*opened)
    finally:
        for fd in opened:
            os.close(fd)


async def test_sparse_files_stay_sparse(disk: LocalVolumeDisk, image: Path) -> None:
    copy = await copy_up_www(disk, image)

    actual = (copy / "sparse").stat()
    assert actual.st_size == (8 << 20) + 3
    assert actual.st_blocks * 512 < 1 << 20
    assert (image / "var/www/sparse").read_bytes() == (copy / "sparse").read_bytes()


async def test_copy_up_skips_a_non_empty_volume(disk: LocalVolumeDisk, image: Path) -> None:
    await disk.create("data")
    (disk.mountpoint("data") / "mine").write_text("precious")

    await disk.copy_up("data", "", image, "/var/www", is_exclusive=True)

    assert os.listdir(disk.mountpoint("data")) == ["mine"]


async def test_empty_source_gives_owner_and_mode(disk: LocalVolumeDisk, tmp_path: Path) -> None:
    source = tmp_path / "root/data"
    source.mkdir(parents=True)
    os.chown(source, 999, 998)
    source.chmod(0o1770)
    await disk.create("data")

    await disk.copy_up("data", "", tmp_path / "root", "/data", is_exclusive=True)

    actual = disk.mountpoint("data").stat()
    assert (actual.st_uid, actual.st_gid, stat.S_IMODE(actual.st_mode)) == (999, 998, 0o1770)


async def test_missing_source_changes_nothing(disk: LocalVolumeDisk, tmp_path: Path) -> None:
    await disk.create("data")

    await disk.copy_up("data", "", tmp_path, "/none", is_exclusive=True)

    assert os.listdir(disk.mountpoint("data")) == []


@pytest.mark.parametrize("target", ["/etc", "../../../../../../etc", "../etc"])
async def test_image_symlink_cannot_reach_the_host(
    disk: LocalVolumeDisk, tmp_path: Path, target: str
) -> None:
    """The image's /data is a symlink that would point at the host's /etc."""
    root = tmp_path / "root"
    (root / "etc").mkdir(parents=True)
    (root / "etc/of-image").write_text("")
    (root / "data").symlink_to(target)
    await disk.create("data")

    await disk.copy_up("data", "", root, "/data", is_exclusive=True)

    assert os.listdir(disk.mountpoint("data")) == ["of-image"]


async def test_interrupted_copy_leaves_the_volume_empty(
    disk: LocalVolumeDisk, tmp_path: Path
) -> None:
    """Nesting beyond the limit fails the copy halfway, and the partial copy is removed."""
    root = tmp_path / "root"
    deep = root / "data"
    deep.mkdir(parents=True)
    (deep / "file").write_text("x")
    descriptor = os.open(deep, os.O_RDONLY)
    for _ in range(520):
        os.mkdir("d", dir_fd=descriptor)
        below = os.open("d", os.O_RDONLY, dir_fd=descriptor)
        os.close(descriptor)
        descriptor = below
    os.close(descriptor)
    await disk.create("data")

    with pytest.raises(Internal, match=r"nest deeper|too many levels"):
        await disk.copy_up("data", "", root, "/data", is_exclusive=True)

    assert os.listdir(disk.mountpoint("data")) == []
    assert os.listdir(disk.mountpoint("data").parents[1] / ".staging") == []


async def test_other_users_cannot_traverse_volumes(disk: LocalVolumeDisk, image: Path) -> None:
    """CVE-2021-41091: a host user could otherwise run a setuid file in a volume."""
    await copy_up_www(disk, image)

    home = disk.mountpoint("data").parent
    assert home.stat().st_mode & 0o066 == 0
    assert home.parent.stat().st_mode & 0o066 == 0


async def test_tmpfs_is_mounted_once_and_unmounted(disk: LocalVolumeDisk) -> None:
    await disk.create("scratch")
    options = {"type": "tmpfs", "device": "tmpfs", "o": "size=1m,mode=0700"}

    await disk.mount("scratch", options)
    await disk.mount("scratch", options)

    point = disk.mountpoint("scratch")
    assert count_mounts(point) == 1
    assert os.statvfs(point).f_blocks * os.statvfs(point).f_frsize == 1 << 20
    await disk.unmount("scratch")
    assert count_mounts(point) == 0


async def test_read_only_bind_is_read_only(disk: LocalVolumeDisk, tmp_path: Path) -> None:
    (tmp_path / "shown").mkdir()
    (tmp_path / "shown/file").write_text("seen")
    await disk.create("shown")

    await disk.mount("shown", {"type": "none", "device": str(tmp_path / "shown"), "o": "bind,ro"})

    assert (disk.mountpoint("shown") / "file").read_text() == "seen"
    with pytest.raises(OSError, match="Read-only"):
        (disk.mountpoint("shown") / "new").write_text("")


async def test_failed_mount_reports_the_reason(disk: LocalVolumeDisk) -> None:
    await disk.create("broken")

    with pytest.raises(Internal, match=r"failed to mount local volume: mount /dev/none:.*such"):
        await disk.mount("broken", {"type": "ext4", "device": "/dev/none"})


async def test_unresolvable_nfs_server_is_reported(disk: LocalVolumeDisk) -> None:
    await disk.create("remote")

    with pytest.raises(Internal, match="error resolving passed in network volume address"):
        await disk.mount("remote", {"type": "nfs", "device": ":/x", "o": "addr=nowhere.invalid,rw"})


async def test_removal_follows_no_link(disk: LocalVolumeDisk, tmp_path: Path) -> None:
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "precious").write_text("")
    await disk.create("data")
    (disk.mountpoint("data") / "out").symlink_to(outside)

    await disk.remove("data")
    await disk.close()

    assert (outside / "precious").exists()
    assert not disk.mountpoint("data").parent.exists()
    assert os.listdir(disk.mountpoint("data").parents[1] / ".trash") == []


async def test_leftovers_are_swept(disk: LocalVolumeDisk) -> None:
    await disk.create("data")
    root = disk.mountpoint("data").parents[1]
    for leftover in (".trash/1/x", ".staging/2/y"):
        (root / leftover).mkdir(parents=True)

    await disk.sweep()

    assert os.listdir(root / ".trash") == []
    assert os.listdir(root / ".staging") == []
    assert disk.mountpoint("data").is_dir()


async def test_usage_counts_bytes_and_hard_links_once(disk: LocalVolumeDisk) -> None:
    await disk.create("data")
    content = disk.mountpoint("data")
    (content / "big").write_bytes(b"x" * (1 << 20))
    os.link(content / "big", content / "again")

    assert await disk.usage("data") == 1 << 20


async def test_network_volume_host_is_resolved_at_each_mount(
    disk: LocalVolumeDisk,
) -> None:
    """The mounts fail here, but the error shows the resolved address."""
    await disk.create("data")
    options = {"type": "cifs", "device": "//localhost/x", "o": "password=hidden,addr=localhost"}

    with pytest.raises(Internal, match=r"data: password=\*+,addr=127.0.0.1: "):
        await disk.mount("data", options)
    with pytest.raises(Internal, match="error resolving passed in network volume address: no such"):
        await disk.mount("data", {"type": "nfs", "device": "no such host:/x"})
