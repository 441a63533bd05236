"""Run Debian's rclone as a legacy volume plugin, or pack it as a managed one."""

import re
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.go_plugins import get_plugin_directory, is_listening, pack_plugin
from tests.support.waiting import wait_until

needs_rclone = pytest.mark.skipif(
    not (shutil.which("rclone") and shutil.which("fusermount") and Path("/dev/fuse").exists()),
    reason="needs rclone and FUSE",
)


def _build_arguments(socket, directory):
    return [
        *("serve", "docker", f"--socket-addr={socket}", f"--base-dir={directory}/volumes"),
        *(f"--cache-dir={directory}/state", f"--config={directory}/rclone.conf"),
    ]


@contextmanager
def run_rclone(node):
    """Serve the legacy plugin `rclone` to one node. Its volumes outlast the process."""
    socket = get_plugin_directory(node) / "rclone.sock"
    with subprocess.Popen(["rclone", *_build_arguments(socket, node.root / "rclone")]) as process:
        try:
            wait_until(lambda: is_listening(socket), "rclone")
            yield process
        finally:
            process.terminate()
            process.wait()
            socket.unlink(missing_ok=True)


def pack_rclone(directory):
    """Write the input of `docker plugin create`."""
    rclone, fusermount = shutil.which("rclone"), shutil.which("fusermount")
    libraries = subprocess.check_output(["ldd", rclone, fusermount], text=True)
    for path in {fusermount, *re.findall(r"(/\S+) \(0x", libraries)}:
        target = directory / "rootfs" / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, target)
    # After a crash, rclone 1.60 hangs while it restores the mounts of its saved state.
    arguments = [*_build_arguments("/run/docker/plugins/plugin.sock", "/mnt"), "--forget-state"]
    return pack_plugin(
        directory,
        "rclone",
        "volumedriver",
        program=rclone,
        entrypoint=["/plugin", *arguments],
        env=[{"name": "RCLONE_VERBOSE", "value": "0", "settable": ["value"]}],
        network={"type": "host"},
        linux={"capabilities": ["CAP_SYS_ADMIN"], "devices": [{"path": "/dev/fuse"}]},
        propagatedMount="/mnt",
    )
