"""The examples and promises of stateful.md, on three nodes. The tests build on each other."""

from __future__ import annotations

import json
import re

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.swarm import join, wait_for_node_state
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = needs_hosts

# Writes a random id once, and serves it: a new id means that the data was lost.
COMMAND = "test -e /data/id || cat /proc/sys/kernel/random/uuid >/data/id; httpd -f -h /data"


@pytest.fixture(scope="module")
def manager(swarm: Cluster) -> Host:
    """Provide the manager of a swarm whose two workers run the page's service."""
    manager = swarm[0]
    for host in swarm:
        container = host.docker("create", "busybox").stdout.strip()
        host.docker("commit", "-c", f"CMD {COMMAND}", "-c", "STOPSIGNAL KILL", container, "db:1")
        host.docker("rm", container)
    manager.docker("node", "update", "--availability", "pause", manager.hostname)
    shell.run(manager, example("stateful.md", "create"))
    manager.docker("service", "update", "-d", "--restart-delay", "200ms", "db")
    wait_for_update(manager)
    return manager


def wait_for_update(manager: Host) -> None:
    def is_updated() -> bool:
        spec = manager.get("/services/db")["Spec"]["TaskTemplate"]
        return [task["Spec"] for task in running_tasks(manager, "db")] == [spec, spec]

    wait_until(is_updated, "the update", 60)


def get_claim(manager: Host, name: str) -> dict:
    lines = manager.skep("claim", "ls", "--format", "json").splitlines()
    return next(claim for claim in map(json.loads, lines) if claim["Name"] == name)


def find_host(swarm: Cluster, name: str) -> Host:
    return next(host for host in swarm if host.hostname == get_claim(swarm[0], name)["Hostname"])


def wait_for_reason(manager: Host, name: str, text: str) -> None:
    wait_until(lambda: text in get_claim(manager, name)["Reason"], text, 60)


def read_id(swarm: Cluster, slot: int) -> str:
    """Return a slot's data, as the task of slot 1 reads it from the slot's DNS name."""
    host, results = find_host(swarm, "db.1"), []

    def has_response() -> bool:
        container = host.docker("ps", "-q", "--filter", "name=^db.1.").stdout.strip() or "none"
        get = ("wget", "-qO-", f"http://db-{slot}/id")
        results.append(host.docker("exec", container, *get, check=False).stdout)
        return bool(results[-1])

    wait_until(has_response, f"a response of db-{slot}", 60)
    return results[-1]


def test_each_slot_has_its_own_name_and_keeps_its_data_in_an_update(swarm, manager) -> None:
    ids = read_id(swarm, 1), read_id(swarm, 2)

    manager.docker("service", "update", "-d", "--force", "--update-parallelism", "0", "db")
    wait_for_update(manager)

    assert ids[0] != ids[1]
    assert (read_id(swarm, 1), read_id(swarm, 2)) == ids


def test_prune_keeps_the_volume_but_a_deleted_one_is_never_replaced_unasked(swarm, manager) -> None:
    host, old_id = find_host(swarm, "db.2"), read_id(swarm, 2)
    manager.docker("service", "scale", "-d", "db=1")
    wait_until(lambda: not host.docker("ps", "-aq").stdout, "the removal of db.2", 60)

    host.docker("volume", "prune", "--all", "--force")
    assert host.docker("volume", "ls", "-q").stdout.split() == ["db-data-2"]
    host.docker("volume", "rm", "db-data-2")
    manager.docker("service", "scale", "-d", "db=2")
    wait_for_reason(manager, "db.2", "the volume db-data-2 is missing on this node")
    assert "is missing" in manager.docker("service", "ps", "--no-trunc", "db").stdout
    assert host.docker("volume", "ls", "-q").stdout == ""

    shell.run(manager, example("stateful.md", "release"))

    assert read_id(swarm, 2) != old_id


def test_slot_waits_for_a_node_that_left_and_joined_again(swarm, manager) -> None:
    host, data = find_host(swarm, "db.1"), read_id(swarm, 1)
    old_node_id = get_claim(manager, "db.1")["NodeID"]
    host.docker("swarm", "leave")
    wait_for_node_state(manager, host, "Down")
    manager.docker("node", "rm", old_node_id)
    join(host, manager, "worker")
    wait_for_reason(manager, "db.1", "has left the swarm: use `skep claim move db.1 NODE`")

    # After its rejections, the released slot may have started on the same node.
    slots = [name for name in ("db.1", "db.2") if get_claim(manager, name)["NodeID"] == old_node_id]
    manager.skep("claim", "move", *slots, host.hostname)

    assert read_id(swarm, 1) == data


def test_slot_moves_with_its_data(swarm, manager) -> None:
    old, data = find_host(swarm, "db.1"), read_id(swarm, 1)
    manager.docker("node", "update", "--availability", "active", manager.hostname)
    assert "is in use" in shell.run(manager, f"skep volume set-home db.1 {manager.hostname}", 1)

    output = shell.run(manager, f"NODE={manager.hostname}\n" + example("move-data.md", "move"))

    assert f"db-data-1 is now on {manager.hostname}\n" in output
    assert find_host(swarm, "db.1") is manager
    assert read_id(swarm, 1) == data
    (kept,) = old.docker("volume", "ls", "-q", "-f", "name=db-data-1").stdout.split()
    assert f"{old.hostname} keeps its old copy of db-data-1 as {kept}," in output


def test_drain_takes_the_data_along(swarm, manager) -> None:
    ids = read_id(swarm, 1), read_id(swarm, 2)
    manager.docker(
        "service", "update", "-d", "--label-add=skep.move.flush=touch /data/flushed", "db"
    )

    shell.run(manager, f"NODE={manager.hostname}\n" + example("move-data.md", "drain"))

    assert manager not in (find_host(swarm, "db.1"), find_host(swarm, "db.2"))
    assert (read_id(swarm, 1), read_id(swarm, 2)) == ids
    assert shell.run(manager, "skep exec db.1 ls /data").split() == ["flushed", "id"]


def read_ids(swarm: Cluster, service: str) -> list[tuple[str, str]]:
    """Return the node and the data of each running task of a service."""
    read = ("sh", "-c", "until test -s /data/id; do sleep 0.1; done; cat /data/id")
    return [
        (host.hostname, host.docker("exec", container, *read).stdout)
        for host in swarm
        for container in host.docker("ps", "-q", "-f", f"name={service}\\.").stdout.split()
    ]


def test_project_keeps_its_data_without_labels(swarm, manager, tmp_path) -> None:
    manager.skep("node", "activate", *(host.hostname for host in swarm))
    for host in swarm:
        container = host.docker("create", "db:1").stdout.strip()
        host.docker("commit", "-c", "VOLUME /data", container, "declared:1")
        host.docker("rm", container)
    more = """  declared: {image: "declared:1", deploy: {update_config: {order: start-first}}}
  unnamed: {image: "db:1", volumes: [/data]}
  db:"""
    project = example("stateful.md", "project").replace("  db:", more, 1)
    # The page's reader would fail if it started before the writers.
    project = project.replace('["uploads:/data:ro"]', '["uploads:/data:ro"]\n    command: httpd -f')
    services = [f"shop_{name}" for name in ("db", "web", "worker", "declared", "unnamed")]

    def deploy(release: int) -> list[list[tuple[str, str]]]:
        settings = f"environment: [RELEASE={release}]"
        text = re.sub(r"\{image:", f"{{{settings}, image:", project)
        (tmp_path / "shop.yaml").write_text(
            text.replace("    image:", f"    {settings}\n    image:")
        )
        manager.skep("stack", "deploy", "--resolve-image=never", "-c", f"{tmp_path}/shop.yaml")
        return [read_ids(swarm, service) for service in services]

    first = deploy(1)

    assert first[1] == first[2] * 2
    assert deploy(2) == first
    assert shell.run(manager, "skep run shop_declared cat /data/id") == first[3][0][1]


def test_adopted_service_waits_for_its_drained_node(swarm, manager) -> None:
    create = ("service", "create", "-q", "--name=files", "--mount=src=files,dst=/data", "db:1")
    manager.docker(*create)
    ((hostname, _),) = before = read_ids(swarm, "files")

    assert shell.run(manager, example("stateful.md", "adopt")) == f"files stays on {hostname}\n"
    assert "`skep volume release files`" in shell.run(manager, f"skep node drain {hostname}", 3)
    assert "`skep volume release files`" in manager.skep("status", check=False)
    manager.skep("node", "activate", hostname)

    wait_until(lambda: get_claim(manager, "files")["State"] == "running", "the task", 60)
    assert read_ids(swarm, "files") == before
