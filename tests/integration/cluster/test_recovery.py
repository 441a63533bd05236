"""When the worst has happened: quorum gone for ever, all managers locked, disks full."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager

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
    leader_of,
    nodes,
    output_or_error,
    wait_for_managers,
    wait_for_node_state,
    write_with_retry,
)
from tests.integration.node.node import wait_until

SLEEP = ("busybox", "sleep", "1000")


@contextmanager
def swarm(size: int, managers: int) -> Iterator[Cluster]:
    """Lend a swarm of its own to a test."""
    with hosts_on_a_lan(size) as hosts:
        create_swarm(hosts, managers)
        yield hosts


def test_a_new_cluster_is_forced_from_one_manager_that_is_left() -> None:
    """State is kept, the lost managers are none any more, and fresh ones may join."""
    with swarm(4, managers=3) as (left, *lost, worker):
        left.docker("config", "create", "kept", "/etc/hosts")
        for each in lost:
            each.crash()
        wait_until(lambda: is_leaderless(left), "the loss to be told", 30)

        said = init_swarm(left, "--force-new-cluster")

        assert "is now a manager" in said
        assert "kept" in configs(left)
        rows = nodes(left)
        assert ["Leader", "", ""] == [rows[f"host{each}"]["ManagerStatus"] for each in (0, 1, 2)]
        wait_for_node_state(left, worker, "Ready")
        start_all(lost)
        lost[0].docker("swarm", "leave", "--force")
        left.docker("node", "rm", "--force", "host1")
        join(lost[0], left, "manager")
        wait_for_node_state(left, lost[1], "Ready")
        change_role(left, "demote", "host2")
        change_role(left, "promote", "host2")
        wait_for_managers(left, 3)


def test_locked_managers_start_with_their_key_alone() -> None:
    """Nothing that opens their data is on their disks."""
    with hosts_on_a_lan(2) as hosts:
        first, second = hosts
        start_all(hosts)
        key = unlock_key_in(init_swarm(first, "--autolock", "--dispatcher-heartbeat", "1s"))
        first.docker("config", "create", "kept", "/etc/hosts")
        join(second, first, "manager")
        wait_for_managers(first, 2)
        assert key == first.docker("swarm", "unlock-key", "-q").stdout.strip()
        for each in hosts:
            each.crash()
            assert key.encode() not in everything_in(each)

        start_all(hosts)

        for each in hosts:
            assert "locked" == each.info()["LocalNodeState"], "known as soon as a daemon answers"
            assert "Swarm is encrypted and needs to be unlocked" in output_or_error(
                each, "node", "ls"
            )
        assert "invalid key" in unlock(first, f"SWMKEY-1-{'A' * 43}")
        assert "" == unlock(first, key)
        assert "" == unlock(second, key)
        wait_for_managers(first, 2)
        assert "kept" in configs(second)
        assert "swarm is not locked" in unlock(first, key)


def test_five_managers_stand_the_loss_of_two_and_say_when_it_is_three() -> None:
    with swarm(5, managers=5) as hosts:
        leader = leader_of(hosts)
        others = [each for each in hosts if each is not leader]
        leader.crash()
        others[0].crash()

        written = write_with_retry(others[1])

        assert written in configs(others[2])
        others[1].crash()
        wait_until(lambda: is_leaderless(others[2]), "the loss to be told", 30)
        start_all([leader, others[0], others[1]])
        wait_for_managers(others[2], 5)
        assert written in configs(leader)


def test_a_backup_brings_the_cluster_back_on_another_machine() -> None:
    """Also an older one, after more backups under its key; the machine's labels are there too."""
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
        kept = sorted(each.name for each in daily.iterdir())
        assert (2, "cluster-20200102T000000Z.bak") == (len(kept), kept[0])
        old.crash()
        new.docker("swarm", "leave", "--force")

        assert "is restored" in new.skep("cluster", "restore", str(file), "--key-file", str(key))

        assert {"kept"} == configs(new)
        assert "Leader" == nodes(new)["host1"]["ManagerStatus"]
        labels = new.docker("node", "inspect", "self", "-f", "{{json .Spec.Labels}}").stdout
        assert {"disk": "ssd"} == json.loads(labels)


def test_a_manager_on_a_full_disk_does_no_harm_and_comes_back() -> None:
    """Its log cannot be written: it stops rather than forgets, and the others go on."""
    with hosts_on_a_lan(3) as hosts:
        full, *others = hosts
        full.limit_disk(48)
        create_swarm(hosts, managers=3)
        full.fill_disk()

        written = {write_with_retry(others[0], 30) for _ in range(3)}
        wait_until(lambda: "disk is full" in full.info()["Error"], "the reason to be told", 30)

        full.free_disk()
        wait_for_managers(full, 3)
        wait_until(lambda: written <= configs(full), "all that was written meanwhile")


def test_a_node_with_a_full_disk_gets_no_tasks_until_there_is_space() -> None:
    """Being the emptiest it would get each task, and run none; others run them meanwhile."""
    with hosts_on_a_lan(2) as hosts:
        manager, full = hosts
        full.limit_disk(48)
        create_swarm(hosts, managers=1)
        load_busybox(hosts)
        full.fill_disk()

        create_service(manager, "web", "--replicas", "2", "--restart-delay", "100ms", *SLEEP)

        own = manager.info()["NodeID"]
        assert [own, own] == [each["NodeID"] for each in wait_for_tasks(manager, "web", 2)]
        wait_for_node_state(manager, full, "Disconnected")
        assert "takes no new tasks" in full.info()["Error"]
        assert str(full.root / "data") in full.info()["Error"]

        full.free_disk()
        wait_for_node_state(manager, full, "Ready")
        assert "" == full.info()["Error"]
        create_service(manager, "there", "--constraint", "node.hostname==host1", *SLEEP)
        wait_for_tasks(manager, "there", 1)


def unlock_key_in(said: str) -> str:
    """Return the key in what the CLI says."""
    found_ = re.search(r"SWMKEY-1-[A-Za-z0-9+/]{43}", said)
    assert found_ is not None, said
    return found_[0]


def unlock(host: Host, key: str) -> str:
    """Give a manager a key, as `docker swarm unlock` does; return the error, "" for none."""
    done = host.docker("swarm", "unlock", check=False, stdin=f"{key}\n".encode())
    return done.stderr.strip() if done.returncode else ""


def everything_in(host: Host) -> bytes:
    """Return what is on the disk of a node's part in the swarm."""
    files = (host.root / "data/swarm").rglob("*")
    return b"".join(each.read_bytes() for each in files if each.is_file())
