"""Requests for features that the kernel or file system lacks get an error or a warning."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.integration.node.node import Node


def test_storage_size_option_is_refused_with_the_docker_message(daemon: Node) -> None:
    """The behaviour matches Docker 28 with overlay2 on ext4, and leaves no container."""
    result = daemon.docker("create", "--storage-opt", "size=1G", "busybox", check=False)

    message = "--storage-opt is supported only for overlay over xfs with 'pquota' mount option"
    assert message in result.stderr
    assert daemon.docker("ps", "-aq").stdout == ""


def test_ignored_selinux_labels_produce_a_warning(daemon: Node) -> None:
    options = ("--security-opt", "label=type:svirt_t", "--security-opt", "label=level:s0:c1")

    warning = daemon.docker("create", *options, "busybox").stderr
    no_warning = daemon.docker("create", "--security-opt", "label=disable", "busybox").stderr

    assert "the label options type:svirt_t, level:s0:c1 are not applied" in warning
    assert no_warning == ""


@pytest.mark.skipif(
    Path("/sys/module/apparmor/parameters/enabled").exists(), reason="the kernel has AppArmor"
)
def test_apparmor_profile_without_kernel_support_produces_a_warning(daemon: Node) -> None:
    warning = daemon.docker("create", "--security-opt", "apparmor=mine", "busybox").stderr

    assert "AppArmor is not enabled on this host: the profile mine is not applied" in warning
    assert daemon.docker("run", "--rm", "-v", "/tmp:/z:ro,z", "busybox", "true").stderr == ""
