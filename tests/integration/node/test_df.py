"""`docker system df` matches the disk, and pruning reclaims the space."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.integration.node.node import Node

SHARED = busybox_layer()
EXTRA = b"x" * 70_001


def get_usage(node: Node, version: str, query: str = "") -> dict[str, Any]:
    """Return the response to GET /system/df for an API version."""
    url = f"http://x/v{version}/system/df{query}"
    command = ["curl", "-sf", "--unix-socket", str(node.socket), url]
    report: dict[str, Any] = json.loads(
        subprocess.run(command, capture_output=True, check=True).stdout
    )
    return report


def create_objects(node: Node) -> None:
    """Create two images that share a layer, a container with changes, and a volume."""
    more = make_layer([ImageFile("extra", EXTRA)])
    node.docker("load", stdin=docker_archive([ImageSpec(["df-more:1"], [SHARED, more])]))
    script = (
        "head -c 100003 /dev/zero >/f; ln /f /g; ln -s /f /h; mkdir /d; rm /bin/yes; "
        "head -c 5001 /dev/zero >/v/file"
    )
    node.docker("run", "--name", "df-c", "-v", "df-v:/v", "busybox", "sh", "-c", script)


@pytest.fixture(scope="module")
def filled_daemon() -> Iterator[Node]:
    """Yield a daemon that holds only the objects of `create_objects`, for read-only tests."""
    with with_busybox(new_node()) as node:
        create_objects(node)
        yield node


def test_sizes_are_exact(filled_daemon: Node) -> None:
    """Hard links count once, symlinks by their length, and directories and whiteouts as zero."""
    busybox = int(filled_daemon.docker("image", "inspect", "-f", "{{.Size}}", "busybox").stdout)

    report = get_usage(filled_daemon, "1.52", "?verbose=1")

    images = {image["RepoTags"][0]: image for image in report["ImageUsage"]["Items"]}
    assert busybox + len(EXTRA) == report["ImageUsage"]["TotalSize"]
    assert len(EXTRA) == report["ImageUsage"]["Reclaimable"]
    assert (images["busybox:latest"]["Containers"], images["df-more:1"]["Containers"]) == (1, 0)
    assert busybox == images["busybox:latest"]["SharedSize"] == images["df-more:1"]["SharedSize"]
    written = 100_003 + len("/f")
    containers = report["ContainerUsage"]
    assert tuple(
        containers[key] for key in ("TotalCount", "ActiveCount", "TotalSize", "Reclaimable")
    ) == (1, 0, written, written)
    assert written + busybox == containers["Items"][0]["SizeRootFs"]
    (volume,) = report["VolumeUsage"]["Items"]
    assert volume["UsageData"] == {"RefCount": 1, "Size": 5001}


def test_older_api_versions_get_the_full_object_lists(filled_daemon: Node) -> None:
    """Debian's docker CLI computes its table from these fields."""
    old, newer = get_usage(filled_daemon, "1.41"), get_usage(filled_daemon, "1.51")

    total = get_usage(filled_daemon, "1.52")["ImageUsage"]["TotalSize"]
    assert old["LayersSize"] == newer["LayersSize"] == total
    assert all(image["VirtualSize"] == image["Size"] for image in old["Images"])
    assert (old["BuilderSize"], old["BuildCache"]) == (0, [])
    assert "VirtualSize" not in newer["Images"][0]
    assert "BuilderSize" not in newer
    assert [
        key for key in get_usage(filled_daemon, "1.51", "?type=image") if key != "LayersSize"
    ] == ["Images"]


def test_system_prune_reclaims_everything_that_df_reports(fresh_daemon: Node) -> None:
    create_objects(fresh_daemon)
    before = get_usage(fresh_daemon, "1.52")

    output = fresh_daemon.docker("system", "prune", "-af", "--volumes").stdout
    fresh_daemon.docker("volume", "prune", "-af")

    after = get_usage(fresh_daemon, "1.52")
    assert "df-c" not in fresh_daemon.docker("ps", "-a").stdout
    assert "untagged: df-more:1" in output
    assert before["ImageUsage"]["TotalSize"] > 0
    assert [
        after[kind]["TotalSize"] for kind in ("ImageUsage", "ContainerUsage", "VolumeUsage")
    ] == [0, 0, 0]


def test_cli_prints_the_usage_table(filled_daemon: Node) -> None:
    lines = filled_daemon.docker("system", "df").stdout.splitlines()

    assert lines[1].split()[:3] == ["Images", "2", "1"]
    assert lines[2].split()[:4] == ["Containers", "1", "0", "100kB"]
    assert lines[3].split()[:5] == ["Local", "Volumes", "1", "1", "5.001kB"]
