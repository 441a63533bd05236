"""Disaster recovery: permanent loss of quorum, locked managers, backups and full disks."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager

from tests.integration.cluster.autolock import parse_unlock_key, unlock
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan, start_all
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import (
    change_role,
    configs,
    create_swarm,
    init_swarm,
    is_leaderless,
    join,
    nodes,
    output_or_error,
    wait_for_managers,
    wait_for_node_state,
    write_with_retry,
)
from tests.support.waiting import wait_until

SLEEP = ("busybox", "sleep", "1000")


@contextmanager
def new_swarm(size: int, managers: int) -> Iterator[Cluster]:
    """Create a swarm for one test."""
    with hosts_on_a_lan(size) as hosts:
        create_swarm(hosts, managers)
        yield hosts


def test_force_new_cluster_recovers_from_one_surviving_manager() -> None:
    """The state survives, the lost managers lose their role, and new managers can join."""
    with new_swarm(4, managers=3) as (survivor, *lost, worker):
        survivor.docker("config", "create", "kept", "/etc/hosts")
        for host in lost:
            host.crash()
        wait_until(lambda: is_leaderless(survivor), "the loss of quorum", 30)

        output = init_swarm(survivor, "--force-new-cluster")

        assert "is now a manager" in output
        assert "kept" in configs(survivor)
        rows = nodes(survivor)
        assert [rows[f"host{number}"]["ManagerStatus"] for number in (0, 1, 2)] == [
            "Leader",
            "",
            "",
        ]
        wait_for_node_state(survivor, worker, "Ready")
        start_all(lost)
        lost[0].docker("swarm", "leave", "--force")
        survivor.docker("node", "rm", "--force", "host1")
        join(lost[0], survivor, "manager")
        wait_for_node_state(survivor, lost[1], "Ready")
        change_role(survivor, "demote", "host2")
        change_role(survivor, "promote", "host2")
        wait_for_managers(survivor, 3)


def test_locked_managers_start_only_with_the_unlock_key() -> None:
    """The key is not stored on their disks."""
    with hosts_on_a_lan(2) as hosts:
        first, second = hosts
        start_all(hosts)
        key = parse_unlock_key(init_swarm(first, "--autolock", "--dispatcher-heartbeat", "1s"))
        first.docker("config", "create", "kept", "/etc/hosts")
        join(second, first, "manager")
        wait_for_managers(first, 2)
        assert key == first.docker("swarm", "unlock-key", "-q").stdout.strip()
        for host in hosts:
            host.crash()
            assert key.encode() not in read_swarm_files(host)

        start_all(hosts)

        for host in hosts:
            assert host.info()["LocalNodeState"] == "locked", "known as soon as a daemon answers"
            assert "Swarm is encrypted and needs to be unlocked" in output_or_error(
                host, "node", "ls"
            )
        assert "invalid key" in unlock(first, f"SWMKEY-1-{'A' * 43}")
        assert unlock(first, key) == ""
        assert unlock(second, key) == ""
        wait_for_managers(first, 2)
        assert "kept" in configs(second)
        assert "swarm is not locked" in unlock(first, key)


def test_backup_restores_the_cluster_on_another_machine() -> None:
    """An older backup still restores after newer ones with the same key, with the node's labels."""
    with hosts_on_a_lan(2) as hosts:
        old, new = hosts
        start_all(hosts)
        init_swarm(old)
        join(new, old, "manager")
        old.docker("node", "update", "--label-add", "disk=ssd", "host1")
        old.docker("config", "create", "kept", "/etc/hosts")
        file, later, key = (old.root / name for name in ("monday", "tuesday", "key"))
        old.skep("cluster", "backup", str(file), "--key-file", str(key))
        old.docker("config", "create", "later", "/etc/hosts")
        old.skep("cluster", "backup", str(later), "--key-file", str(key))
        assert "can be restored" in old.skep(
            "cluster", "verify", str(later), "--key-file", str(key)
        )
        (daily := old.root / "daily").mkdir()
        for day in "12":
            (daily / f"cluster-2020010{day}T000000Z.bak").touch()
        assert "can be restored" in old.skep("backup", str(daily), "--keep=2", f"--key-file={key}")
        backups = sorted(file.name for file in daily.iterdir())
        assert (len(backups), backups[0]) == (2, "cluster-20200102T000000Z.bak")
        old.crash()
        new.docker("swarm", "leave", "--force")

        assert "is restored" in new.skep("cluster", "restore", str(file), "--key-file", str(key))

        assert configs(new) == {"kept"}
        assert nodes(new)["host1"]["ManagerStatus"] == "Leader"
        labels = new.docker("node", "inspect", "self", "-f", "{{json .Spec.Labels}}").stdout
        assert json.loads(labels) == {"disk": "ssd"}


def wait_for_status(host: Host, text: str) -> None:
    outputs = []

    def has_text() -> bool:
        outputs.append(host.skep("status", check=False))
        return text in outputs[-1]

    try:
        wait_until(has_text, f"{text!r} in the status of {host.hostname}", 30)
    except AssertionError as error:
        raise AssertionError("\n".join([str(error), *dict.fromkeys(outputs)])) from None


def test_manager_with_a_full_disk_stops_and_recovers() -> None:
    """It cannot write its Raft log, so it stops instead of losing entries; the others continue."""
    with hosts_on_a_lan(3) as hosts:
        full, *others = hosts
        full.limit_disk(48)
        create_swarm(hosts, managers=3)
        full.fill_disk()

        written = {write_with_retry(others[0], 30) for _ in range(3)}
        wait_until(lambda: "disk is full" in full.info()["Error"], "the disk error", 30)
        for host in (others[0], full):
            wait_for_status(host, "its manager stops")

        full.free_disk()
        wait_for_managers(full, 3)
        wait_until(lambda: "disk" not in others[0].skep("status", check=False), "no finding", 30)

        def has_caught_up() -> bool:  # a write that failed before may still end the manager once
            names = output_or_error(full, "config", "ls", "--format", "{{.Name}}")
            return written <= set(names.split())

        wait_until(has_caught_up, "the manager to catch up", 30)


def test_node_with_a_full_disk_gets_no_tasks_until_space_is_freed() -> None:
    """The scheduler would otherwise prefer the empty node, which cannot run any task."""
    with hosts_on_a_lan(2) as hosts:
        manager, full = hosts
        full.limit_disk(48)
        create_swarm(hosts, managers=1)
        load_busybox(hosts)
        full.fill_disk()

        create_service(manager, "web", "--replicas", "2", "--restart-delay", "100ms", *SLEEP)

        manager_id = manager.info()["NodeID"]
        assert [task["NodeID"] for task in wait_for_tasks(manager, "web", 2)] == [
            manager_id,
            manager_id,
        ]
        wait_for_node_state(manager, full, "Disconnected")
        assert "takes no new tasks" in full.info()["Error"]
        assert str(full.root / "data") in full.info()["Error"]

        full.free_disk()
        wait_for_node_state(manager, full, "Ready")
        assert full.info()["Error"] == ""
        create_service(manager, "there", "--constraint", "node.hostname==host1", *SLEEP)
        wait_for_tasks(manager, "there", 1)

        def count_trusted_roots() -> int:
            node = manager.get(f"/nodes/{full.info()['NodeID']}")
            return node["Description"]["TLSInfo"]["TrustRoot"].count("BEGIN CERTIFICATE")

        # New root certificates that the node cannot store do not end its session.
        full.fill_disk()
        manager.docker("swarm", "ca", "--rotate", "--detach")
        wait_until(lambda: count_trusted_roots() == 2, "the node to trust the new root too", 30)
        assert "certificate.roots_not_saved" in full.log.read_text()
        assert "cannot store" not in full.info()["Error"]


def read_swarm_files(host: Host) -> bytes:
    """Return the concatenated contents of a node's swarm directory."""
    files = (host.root / "data/swarm").rglob("*")
    return b"".join(file.read_bytes() for file in files if file.is_file())
