"""A data root that cannot hold overlays is named as the cause."""

import subprocess
from contextlib import closing

import pytest

from engine.images.adapters.overlayfs import OverlaySnapshotter
from skep.api.errors import Internal


@pytest.fixture
def overlay(tmp_path):
    """Yield an overlay mount, such as the root directory of a container."""
    for name in ("lower", "upper", "work", "merged"):
        (tmp_path / name).mkdir()
    options = f"lowerdir={tmp_path}/lower,upperdir={tmp_path}/upper,workdir={tmp_path}/work"
    subprocess.run(["mount", "-t", "overlay", "-o", options, "x", tmp_path / "merged"], check=True)
    yield tmp_path / "merged"
    subprocess.run(["umount", "--lazy", tmp_path / "merged"], check=True)


async def test_container_on_an_overlay_fails_with_the_remedy(overlay):
    with closing(OverlaySnapshotter(overlay)) as snapshotter:
        await snapshotter.prepare("tree", [])

        with pytest.raises(Internal, match=f"{overlay} must be on a local file system"):
            await snapshotter.mount("tree")
