"""The paths in the data root by which cAdvisor finds a container's writable layer."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from engine.images.adapters.overlayfs import OverlaySnapshotter
from tests.integration.node.node import Node


def find_layer_like_cadvisor(root: Path, container_id: str) -> Path:
    mount_id = (root / "image/overlay2/layerdb/mounts" / container_id / "mount-id").read_text()
    return root / "overlay2" / mount_id / "diff"


def test_writable_layer_is_a_directory_at_dockers_path(daemon: Node) -> None:
    root = Path(daemon.docker("info", "-f", "{{.DockerRootDir}}").stdout.strip())
    daemon.docker("run", "--name=box", "busybox", "sh", "-c", "echo written >/file")
    container = daemon.inspect("box")

    layer = find_layer_like_cadvisor(root, container["Id"])

    assert not layer.is_symlink()
    assert (layer / "file").read_text() == "written\n"
    assert Path(container["GraphDriver"]["Data"]["UpperDir"]) == layer.resolve()
    daemon.docker("rm", "box")
    assert not (root / "image/overlay2/layerdb/mounts" / container["Id"]).exists()


async def test_rootfs_of_an_earlier_release_gets_docker_paths_at_startup(tmp_path: Path) -> None:
    rootfs = tmp_path / "roots/abc"
    (rootfs / "upper").mkdir(parents=True)
    (rootfs / "layers").touch()

    with closing(OverlaySnapshotter(tmp_path)) as snapshotter:
        await snapshotter.sweep(set())

        assert find_layer_like_cadvisor(tmp_path, "abc").resolve() == rootfs / "upper"
        assert snapshotter.rootfs_paths("abc", []) == (rootfs / "upper", [])
