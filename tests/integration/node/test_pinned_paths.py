"""Mount sources pinned by bind mounts before the runtime uses them, on the real kernel."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from api.errors import InvalidArgument, NotFound
from engine.adapters.pinned_paths import BindMountPinner

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


@pytest.fixture
async def pins(tmp_path: Path) -> AsyncIterator[BindMountPinner]:
    """Yield the path pinner, and release the container's pins afterwards."""
    paths = BindMountPinner(tmp_path / "mounts")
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
