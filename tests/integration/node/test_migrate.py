"""`skep migrate`: another daemon's images, networks, volumes and containers come over."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.integration.node.conftest import new_node
from tests.integration.node.images import busybox_archive
from tests.integration.node.node import Node

# The old side is a second node: it answers as dockerd does.


@pytest.fixture
def sides() -> Iterator[tuple[Node, Node]]:
    """Yield an old daemon with a small project on it, and a new one without anything."""
    old, new = new_node(), new_node()
    try:
        old.start()
        new.start()
        client = old.api()
        client.images.load(busybox_archive())
        client.networks.create("app", labels={"a": "b"})
        client.volumes.create("data", labels={"of": "db"})
        made = client.containers.run(
            "busybox",
            ["sh", "-c", "trap exit TERM; while :; do sleep 1; done"],
            name="db",
            detach=True,
            network="app",
            volumes={"data": {"bind": "/data"}},
            restart_policy={"Name": "always"},
        )
        made.exec_run("sh -c 'echo rows > /data/table; chown 7:8 /data/table; echo mine > /own'")
        yield old, new
    finally:
        old.destroy()
        new.destroy()


def migrate(old: Node, new: Node, *flags: str, code: int = 0) -> str:
    """Run the command; return what it said."""
    command = [sys.executable, "-m", "agent", "migrate", "--from", old.url, "--host", new.url]
    done = subprocess.run(
        [*command, "--yes", *flags], capture_output=True, text=True, check=False, env=os.environ
    )
    assert code == done.returncode, done.stdout + done.stderr
    return done.stdout


def test_project_comes_over_with_its_data_and_runs(sides: tuple[Node, Node]) -> None:
    old, new = sides
    planned = migrate(old, new, "--dry-run")
    assert "containers   db" in planned
    assert [] == new.api().containers.list(all=True)

    migrate(old, new)

    moved = new.api().containers.get("db")
    said = moved.exec_run("sh -c 'cat /data/table /own; stat -c %u:%g /data/table'").output
    assert b"rows\nmine\n7:8\n" == said
    assert "running" == moved.status
    assert ["app"] == list(moved.attrs["NetworkSettings"]["Networks"])
    assert {"of": "db"} == new.api().volumes.get("data").attrs["Labels"]
    before = old.api().containers.get("db")
    assert ("exited", "no") == (before.status, before.attrs["HostConfig"]["RestartPolicy"]["Name"])
    assert "Everything has been transferred already." in migrate(old, new)


def test_container_that_is_not_well_over_there_goes_on_here(sides: tuple[Node, Node]) -> None:
    old, new = sides
    check = {"test": ["CMD", "false"], "interval": 1_000_000_000, "retries": 1}
    ailing = old.api().containers.run(
        "busybox", ["sleep", "99"], name="ailing", detach=True, healthcheck=check
    )

    said = migrate(old, new, code=1)

    assert "container ailing: it does not work on the new side" in said
    ailing.reload()
    assert "running" == ailing.status
    assert ["db"] == [each.name for each in new.api().containers.list(all=True)]
