"""`skep migrate` copies images, networks, volumes and containers from another daemon."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.integration.node.conftest import new_node
from tests.integration.node.images import busybox_archive
from tests.integration.node.node import Node

# The source is a second Skep node, which has the same API as dockerd.


@pytest.fixture
def daemons() -> Iterator[tuple[Node, Node]]:
    """Yield a source daemon with a small project, and an empty target daemon."""
    old, new = new_node(), new_node()
    try:
        old.start()
        new.start()
        client = old.api()
        client.images.load(busybox_archive())
        client.networks.create("app", labels={"a": "b"})
        client.volumes.create("data", labels={"of": "db"})
        container = client.containers.run(
            "busybox",
            ["sh", "-c", "trap exit TERM; while :; do sleep 1; done"],
            name="db",
            detach=True,
            network="app",
            volumes={"data": {"bind": "/data"}},
            restart_policy={"Name": "always"},
        )
        container.exec_run(
            "sh -c 'echo rows > /data/table; chown 7:8 /data/table; echo mine > /own'"
        )
        yield old, new
    finally:
        old.destroy()
        new.destroy()


def migrate(old: Node, new: Node, *flags: str, code: int = 0) -> str:
    """Run `skep migrate` and return its output."""
    command = [sys.executable, "-m", "agent", "migrate", "--from", old.url, "--host", new.url]
    result = subprocess.run(
        [*command, "--yes", *flags], capture_output=True, text=True, check=False, env=os.environ
    )
    assert code == result.returncode, result.stdout + result.stderr
    return result.stdout


def test_project_is_migrated_with_its_data_and_runs(daemons: tuple[Node, Node]) -> None:
    old, new = daemons
    plan = migrate(old, new, "--dry-run")
    assert "containers   db" in plan
    assert new.api().containers.list(all=True) == []

    migrate(old, new)

    moved = new.api().containers.get("db")
    output = moved.exec_run("sh -c 'cat /data/table /own; stat -c %u:%g /data/table'").output
    assert output == b"rows\nmine\n7:8\n"
    assert moved.status == "running"
    assert list(moved.attrs["NetworkSettings"]["Networks"]) == ["app"]
    assert new.api().volumes.get("data").attrs["Labels"] == {"of": "db"}
    before = old.api().containers.get("db")
    assert (before.status, before.attrs["HostConfig"]["RestartPolicy"]["Name"]) == ("exited", "no")
    assert "Everything has been transferred already." in migrate(old, new)


def test_container_that_is_unhealthy_on_the_target_is_restarted_on_the_source(
    daemons: tuple[Node, Node],
) -> None:
    old, new = daemons
    check = {"test": ["CMD", "false"], "interval": 1_000_000_000, "retries": 1}
    unhealthy = old.api().containers.run(
        "busybox", ["sleep", "99"], name="ailing", detach=True, healthcheck=check
    )

    output = migrate(old, new, code=1)

    assert "container ailing: it does not work on the new side" in output
    unhealthy.reload()
    assert unhealthy.status == "running"
    assert [container.name for container in new.api().containers.list(all=True)] == ["db"]
