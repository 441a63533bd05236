"""Mount sources pinned by bind mounts before the runtime uses them, on the real kernel."""

from __future__ import annotations

import errno
import os
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from engine.volumes.adapters.pinned_paths import BindMountPinner
from skep.api.errors import InvalidArgument, NotFound
from skep.process import linux

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


@pytest.fixture
async def pins(tmp_path: Path) -> AsyncIterator[BindMountPinner]:
    """Yield the path pinner, and release the container's pins afterwards."""
    paths = BindMountPinner(tmp_path / "mounts", tmp_path / "lib/data")
    yield paths
    await paths.release("c1")


def _read_mountinfo() -> str:
    return Path("/proc/self/mountinfo").read_text()


async def test_pinned_path_is_unaffected_by_a_later_symlink_swap(
    pins: BindMountPinner, tmp_path: Path
) -> None:
    """CVE-2021-25741: the checked path is replaced by a symlink to the host."""
    volume, host = tmp_path / "volume", tmp_path / "host"
    (volume / "sub").mkdir(parents=True)
    (volume / "sub/mine").touch()
    host.mkdir()

    pinned = await pins.pin("c1", 0, volume, "sub")
    (volume / "sub").rename(volume / "old")
    (volume / "sub").symlink_to(host)

    assert os.listdir(pinned) == ["mine"]


async def test_symlinks_cannot_escape_the_image_root(pins: BindMountPinner, tmp_path: Path) -> None:
    """Symlinks are resolved as if the image were the root file system."""
    image = tmp_path / "image"
    image.mkdir()
    (image / "out").symlink_to(tmp_path)
    (image / "loop").symlink_to("loop")

    with pytest.raises(NotFound, match="no such file or directory"):
        await pins.pin("c1", 0, image, "out/image", is_root=True)
    with pytest.raises(InvalidArgument):
        await pins.pin("c1", 1, image, "loop", is_root=True)
    with pytest.raises(InvalidArgument):
        await pins.pin("c1", 2, image, "a\0b", is_root=True)
    pinned = await pins.pin("c1", 3, image, "../../..", is_root=True)
    assert os.listdir(pinned) == os.listdir(image)


@pytest.mark.parametrize("path", ["top", "up", "top/bin", ".."])
async def test_path_that_escapes_a_volume_is_refused(
    pins: BindMountPinner, tmp_path: Path, path: str
) -> None:
    """A volume is not a root file system, so such a symlink has no defined target."""
    volume = tmp_path / "volume"
    volume.mkdir()
    (volume / "top").symlink_to("/")
    (volume / "up").symlink_to("../other")

    with pytest.raises(InvalidArgument, match=f"volume/{path}: path escapes from the volume"):
        await pins.pin("c1", 0, volume, path)


async def test_file_can_be_pinned_and_release_is_idempotent(
    pins: BindMountPinner, tmp_path: Path
) -> None:
    """Release leaves no mount and no directory."""
    volume = tmp_path / "volume"
    volume.mkdir()
    (volume / "file").write_text("hi")

    pinned = await pins.pin("c1", 0, volume, "file")
    again = await pins.pin("c1", 0, volume, "file")
    content = pinned.read_text()
    await pins.release("c1")
    await pins.release("c1")

    assert (pinned, content) == (again, "hi")
    assert await pins.list_ids() == set()
    assert str(tmp_path) not in _read_mountinfo()


@pytest.fixture
def source(tmp_path: Path) -> Iterator[Path]:
    """Yield a shared mount with a submount."""
    path = tmp_path / "source"
    for directory in (path, path / "sub mount"):
        directory.mkdir()
        linux.mount("pinned", directory, "tmpfs", linux.MS_NOEXEC, None)
        linux.mount(None, directory, None, linux.MS_SHARED, None)
    yield path
    linux.umount2(path, linux.MNT_DETACH)


@pytest.mark.parametrize("has_mount_setattr", [True, False])
async def test_read_only_pin_covers_submounts_and_leaves_the_source_alone(
    pins: BindMountPinner, source: Path, monkeypatch: pytest.MonkeyPatch, *, has_mount_setattr: bool
) -> None:
    def fail(*_: int) -> None:
        raise OSError(errno.ENOSYS, "as before Linux 5.12")

    if not has_mount_setattr:
        monkeypatch.setattr(linux, "mount_setattr", fail)
    (source / "sub mount/file").touch()
    expected = os.ST_RDONLY | os.ST_NOEXEC

    pinned = await pins.pin_read_only("c1", 0, str(source), is_recursive=True)
    flags = [os.statvfs(path).f_flag & expected for path in (pinned, pinned / "sub mount/file")]
    await pins.release("c1")

    assert flags == [expected, expected]
    (source / "sub mount/file").unlink()


async def test_missing_path_or_parent_of_the_daemons_mounts_is_not_pinned(
    pins: BindMountPinner, tmp_path: Path
) -> None:
    """Under a shared mount, four pins of their own parent would make 1,806 mounts."""
    (tmp_path / "lib").mkdir()
    (tmp_path / "link").symlink_to(tmp_path)

    for path in (tmp_path, tmp_path / "link", tmp_path / "lib", tmp_path / "missing"):
        assert await pins.pin_read_only("c1", 0, str(path), is_recursive=True) == path
