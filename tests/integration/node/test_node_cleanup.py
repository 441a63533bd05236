"""`Node.destroy` cleans up even after a test has failed at a bad moment."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.integration.node.conftest import new_node
from tests.integration.node.images import busybox_archive


def test_destroy_removes_all_resources_of_a_killed_daemon() -> None:
    """Its containers, cgroups and bridges would otherwise outlive it."""
    node = new_node()
    try:
        node.start()
        node.docker("load", stdin=busybox_archive())
        network = node.docker("network", "create", "late").stdout.strip()
        result = node.docker("run", "-d", "--network", "late", "busybox", "sleep", "1000")
        ref = result.stdout.strip()
        pid = node.docker("inspect", "-f", "{{.State.Pid}}", ref).stdout.strip()
        node.kill()
    finally:
        node.destroy()

    links = subprocess.run(["ip", "-o", "link"], capture_output=True, text=True, check=True)
    assert f"br-{network[:12]}" not in links.stdout
    assert not Path("/proc", pid).exists()
    assert list(Path("/sys/fs/cgroup").glob(f"*/skep/{ref}")) == []
    assert node.mounts() == []
    assert not node.root.exists()
