"""A full data root gives clear errors, corrupts nothing, and can be freed again."""

from __future__ import annotations

import os

import pytest

from tests.integration.node.full_disk import (
    NO_SPACE,
    assert_usable,
    free_space,
    small_daemon,
)
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.node import Node
from tests.integration.node.registry import BINARY, run_registry

__all__ = ["small_daemon"]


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
