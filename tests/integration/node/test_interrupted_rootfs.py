"""A kill at any system call during rootfs creation leaves no partial rootfs."""

import signal
import subprocess
import sys
from contextlib import closing
from itertools import count

from engine.images.adapters.overlayfs import OverlaySnapshotter
from tests.integration.node.images import ImageFile, make_layer

_PREPARE_UNTIL_KILLED = """
import asyncio, itertools, os, pathlib, signal, sys, threading
from engine.images.adapters.overlayfs import OverlaySnapshotter

calls = itertools.count()

def kill_before_call(frame, event, function):
    if event == "c_call" and function.__name__ in {"mkdir", "open", "write", "rename"}:
        if next(calls) == int(sys.argv[2]):
            os.kill(os.getpid(), signal.SIGKILL)

snapshotter = OverlaySnapshotter(pathlib.Path(sys.argv[1]))
threading.setprofile(kill_before_call)
asyncio.run(snapshotter.prepare("tree", [*snapshotter.layers()]))
"""


def is_killed_at(root, call):
    result = subprocess.run(
        [sys.executable, "-c", _PREPARE_UNTIL_KILLED, root, str(call)], check=False
    )
    assert result.returncode in {0, -signal.SIGKILL}
    return result.returncode != 0


async def test_rootfs_creation_is_atomic(tmp_path):
    (tmp_path / "blob").write_bytes(make_layer([ImageFile("file", b"content")]))
    with closing(OverlaySnapshotter(tmp_path)) as snapshotter:
        await snapshotter.unpack(None, tmp_path / "blob")

    for call in count():
        # A kill during the last sync comes after the rename, and must leave a complete rootfs.
        if not is_killed_at(tmp_path, call) or (tmp_path / "roots/tree").exists():
            break
        with closing(OverlaySnapshotter(tmp_path)) as snapshotter:
            await snapshotter.sweep(snapshotter.layers())
            assert (
                snapshotter.container_ids(),
                [*(tmp_path / "roots").iterdir()],
            ) == (set(), []), call

    assert call > 0
    with closing(OverlaySnapshotter(tmp_path)) as snapshotter:
        try:
            assert (await snapshotter.mount("tree") / "file").read_bytes() == b"content"
        finally:
            await snapshotter.remove("tree")


async def test_sweep_keeps_an_unknown_directory(tmp_path):
    foreign = tmp_path / "roots" / "foreign"
    foreign.mkdir(parents=True)

    with closing(OverlaySnapshotter(tmp_path)) as snapshotter:
        await snapshotter.sweep(set())

    assert foreign.is_dir()
