"""The disk probe on a real disk whose sectors are larger than its write."""

import os
import subprocess
from contextlib import ExitStack, closing

import pytest

from skep.process.disk_probe import ProbeFile

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


def run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def count_written_sectors(device):
    with open(f"/sys/block/{os.path.basename(device)}/stat") as file:
        return int(file.read().split()[6])


def test_probe_reaches_a_disk_with_sectors_of_4_kb(tmp_path):
    image, folder = tmp_path / "disk", tmp_path / "mounted"
    folder.mkdir()
    run("truncate", "--size=16M", image)
    with ExitStack() as stack:
        device = run("losetup", "--find", "--show", "--sector-size=4096", image)
        stack.callback(run, "losetup", "--detach", device)
        run("mkfs.ext4", "-q", device)
        run("mount", device, folder)
        stack.callback(run, "umount", folder)
        probe = stack.enter_context(closing(ProbeFile(folder)))
        probe.write()
        before = count_written_sectors(device)

        probe.write()

        assert count_written_sectors(device) > before
