"""A full data root gives clear errors, corrupts nothing, and can be freed again."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.node import Node
from tests.integration.node.registry import BINARY, run_registry
from tests.support.waiting import wait_until

SIZE_MIB = 32
NO_SPACE = "no space left on device"


@pytest.fixture
def small_daemon() -> Iterator[Node]:
    """Yield a daemon with a 32 MiB data root and the busybox image."""
    node = new_node()
    data = node.root / "data"
    data.mkdir(parents=True)
    subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={SIZE_MIB}m", "skep-small", data], check=True
    )
    with with_busybox(node):
        yield node


def free_space(node: Node) -> int:
    """Return the free space in units of 64 KiB, to hide the growth of the database's WAL."""
    disk = os.statvfs(node.root / "data")
    return disk.f_bavail * disk.f_frsize >> 16


def assert_usable(node: Node, before: int) -> None:
    """Assert that the space was freed, and that images, volumes and containers can be created."""
    wait_until(
        lambda: free_space(node) >= before - 8,
        f"the space to come back: {free_space(node)}/{before}",
    )
    assert node.docker("run", "--rm", "-v", "/v", "busybox", "echo", "ok").stdout == "ok\n"
    node.docker("tag", "busybox", "busybox:other")
    assert "busybox:other" in node.docker("rmi", "busybox:other").stdout
    assert not list((node.root / "data" / "images" / "incoming").iterdir())
    assert not list((node.root / "data" / "images" / "partial").iterdir())


def big_layer(megabytes: int) -> bytes:
    """Return a layer that does not compress."""
    return make_layer([ImageFile("big", os.urandom(megabytes << 20))])


def test_archive_that_does_not_fit_is_refused(small_daemon: Node) -> None:
    """The disk fills either during the upload or during the unpacking."""
    before = free_space(small_daemon)
    for megabytes in (18, 40):
        archive = docker_archive([ImageSpec(["big:1"], [big_layer(megabytes)])])

        result = small_daemon.docker("load", stdin=archive, check=False)

        assert NO_SPACE in result.stderr + result.stdout
        assert "big" not in small_daemon.docker("images").stdout
        assert_usable(small_daemon, before)


@pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
def test_pull_that_does_not_fit_is_refused(small_daemon: Node) -> None:
    """The partly downloaded layers are deleted."""
    before = free_space(small_daemon)
    with run_registry() as registry:
        registry.push("full", "latest", [big_layer(9), big_layer(9), big_layer(40)])

        result = small_daemon.docker("pull", f"{registry.host}/full", check=False)

    assert NO_SPACE in result.stderr + result.stdout
    assert_usable(small_daemon, before)


def test_container_that_filled_the_disk_can_be_removed(small_daemon: Node) -> None:
    """The engine has to write to the full disk in order to remove it."""
    before = free_space(small_daemon)
    small_daemon.docker("run", "-d", "--name", "other", "busybox", "sleep", "1000")
    small_daemon.docker(
        "run", "--name", "filler", "busybox", "sh", "-c", "cat /dev/zero >/f", check=False
    )

    assert small_daemon.docker("exec", "other", "echo", "hi").stdout == "hi\n"
    small_daemon.docker("rm", "-f", "other")
    small_daemon.docker("rm", "filler")

    assert_usable(small_daemon, before)


def test_restart_on_a_full_disk_restores_all_containers(small_daemon: Node) -> None:
    before = free_space(small_daemon)
    small_daemon.docker("run", "-d", "--name", "other", "busybox", "sleep", "1000")
    small_daemon.docker(
        "run", "--name", "filler", "busybox", "sh", "-c", "cat /dev/zero >/f", check=False
    )
    small_daemon.kill()
    small_daemon.start()

    rows = small_daemon.docker("ps", "-a", "--format", "{{.Names}} {{.State}}").stdout.split("\n")

    assert {"other running", "filler exited"} <= set(rows)
    small_daemon.docker("rm", "-f", "filler", "other")
    assert_usable(small_daemon, before)


def test_logs_that_fill_the_disk_do_not_block_the_container(small_daemon: Node) -> None:
    """The stored part of the log stays readable, and the exit code is unchanged."""
    before = free_space(small_daemon)
    script = "yes 0123456789012345678901234567890123456789 | head -c 34000000; exit 7"
    small_daemon.docker("run", "-d", "--name", "chatty", "busybox", "sh", "-c", script)

    assert small_daemon.docker("wait", "chatty", timeout_s=30).stdout == "7\n"
    assert (
        (small_daemon.docker("logs", "-n", "3", "chatty").stdout.splitlines()[0][-40:])
        == "0123456789012345678901234567890123456789"
    )
    small_daemon.docker("rm", "chatty")
    assert_usable(small_daemon, before)
