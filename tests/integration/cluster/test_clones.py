"""A copy of a node's disk boots beside the node, and then becomes a new one."""

from __future__ import annotations

from contextlib import contextmanager

import pytest

from tests.integration.cluster.autolock import parse_unlock_key, unlock
from tests.integration.cluster.clones import boot_copy, list_container_starts, run_clone
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.pages_and_problems import (
    LARGE_SERVER,
    wait_for_page,
    wait_for_problems,
)
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import init_swarm, join, join_token, wait_until_settled
from tests.support.waiting import wait_until


@contextmanager
def frozen(host):
    host.freeze()
    try:
        yield
    finally:
        host.thaw()


@pytest.mark.parametrize(("role", "has_wireguard"), [("worker", False), ("manager", True)])
def test_clone_runs_nothing_and_joins_as_a_new_node(start_hosts, role, has_wireguard):
    manager, original = hosts = start_hosts(2)
    init_swarm(manager)
    join(original, manager, role)
    wait_until_settled(hosts, 2 if role == "manager" else 1)
    if has_wireguard:
        manager.skep("wireguard", "enable")
    load_busybox(hosts)
    flags = "--label=skep.stateful=true", "--mount=src=rows,dst=/data", "-p", "8080:80"
    create_service(manager, "db", "--constraint=node.hostname==host1", *flags, *LARGE_SERVER)
    wait_for_tasks(manager, "db", 1)
    container = original.docker("ps", "-q").stdout.strip()
    original.docker("exec", container, "sh", "-c", "echo row >/data/rows")
    assert len(list_container_starts(original)) == 1
    engine_id = original.get("/info")["ID"]

    with run_clone(original, frozen(original)) as clone:
        assert (list_container_starts(clone), clone.manager_pid()) == ([], None)
        assert "this machine is a clone" in clone.skep("doctor", check=False)
        message = wait_for_problems(manager, "node-cloned")["node-cloned"]
        assert f"runs at {original.address}, and host2 at {clone.address} is refused" in message
        wait_for_page(host_netns(manager), manager.address, 8080)

        wrong_token = join_token(manager, "worker")[:-4] + "aaaa"
        address = f"{manager.address}:2377"
        assert clone.docker("swarm", "join", "--token", wrong_token, address, check=False).stderr
        assert clone.docker("volume", "ls", "-q").stdout.split() == ["rows"]
        clone.stop()
        clone.start()
        wait_until(lambda: "is a clone" in clone.info()["Error"], "the refusal")

        join(clone, manager, "worker")

        wait_for_problems(manager)
        assert len({node["ID"] for node in manager.get("/nodes")}) == 3
        assert not (clone.root / "data/swarm-backups").exists()
        (copy,) = clone.docker("volume", "ls", "-q").stdout.split()
        assert copy.startswith("rows.cloned-")
        assert (clone.root / f"data/volumes/{copy}/_data/rows").read_text() == "row\n"
        wait_for_page(host_netns(clone), clone.address, 8080)
        assert original.docker("ps", "-q").stdout.strip() == container
        assert (clone.root / "data/engine-id").read_text() != engine_id

        manager.docker("service", "update", "-d", "--constraint-rm=node.hostname==host1", "db")
        manager.skep("volume", "restore", "rows", "--from-copy", copy, "--replace")
        assert (clone.root / "data/volumes/rows/_data/rows").read_text() == "row\n"


def test_locked_manager_of_a_clone_stays_locked(start_hosts):
    (original,) = start_hosts(1)
    key = parse_unlock_key(init_swarm(original, "--autolock"))

    with boot_copy(original, frozen(original)) as clone:
        assert "invalid" in unlock(clone, "SWMKEY-1-" + "A" * 43)
        assert "this machine is a clone" in unlock(clone, key)

        wait_until(lambda: "is a clone" in clone.info()["Error"], "the refusal")
        assert clone.manager_pid() is None
        wait_for_problems(original, "node-cloned")
