"""Each remedy that `skep status` and `skep doctor` print works, and deletes only what it says."""

from __future__ import annotations

import json
import shutil
from contextlib import contextmanager

import pytest

from tests.integration.cluster.autolock import parse_unlock_key, unlock
from tests.integration.cluster.homed_service import add_data, check_recovered, get_container
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.remedies import follow, follow_advice_on_homes, wait_for_advice
from tests.integration.cluster.swarm import (
    create_swarm,
    init_swarm,
    join,
    nodes,
    wait_for_managers,
    wait_for_node_state,
)
from tests.manual import shell
from tests.manual.pages import example
from tests.support.s3_server import run_s3
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(500)


@contextmanager
def swarm_with_data(size, managers, home):
    """Create a swarm with a config, and a service whose volume has one row on the host `home`."""
    with hosts_on_a_lan(size) as hosts:
        create_swarm(hosts, managers)
        add_data(hosts, hosts[home])
        yield hosts


def damage(host, name):
    host.crash()
    for path in (host.root / "data/swarm").glob(f"{name}-*"):
        path.unlink()
    (host.root / "data/swarm" / name).write_bytes(b"garbage" * 1000)
    host.start()


@pytest.mark.parametrize("has_autolock", [False, True])
def test_manager_with_a_damaged_log_keeps_its_node_and_tasks(has_autolock):
    with swarm_with_data(3, managers=3, home=2) as (manager, _, damaged):
        before = damaged.info()["NodeID"], get_container(damaged)
        if has_autolock:
            key = parse_unlock_key(manager.docker("swarm", "update", "--autolock").stdout)
            keys = damaged.root / "data/swarm/keys.json"
            wait_until(lambda: not json.loads(keys.read_bytes()).get("kek"), "the lock", 60)
        damage(damaged, "raft.db")
        if has_autolock:
            assert "raft.db" in unlock(damaged, key)
            assert "unlock it" in wait_for_advice(damaged, "doctor", "raft.db")
            assert "invalid key" in unlock(damaged, f"SWMKEY-1-{'A' * 43}")
            assert unlock(damaged, key) == ""

        advice = wait_for_advice(manager, "status", "raft.db")
        assert advice.partition(". On ")[2] in wait_for_advice(damaged, "doctor", "raft.db")
        follow(advice, damaged, manager)

        wait_for_managers(damaged, 3)
        check_recovered(manager, damaged)
        assert (damaged.info()["NodeID"], get_container(damaged)) == before


def test_lost_majority_is_replaced_and_a_manager_that_returns_gets_its_vote_back():
    with swarm_with_data(2, managers=2, home=1) as (survivor, lost):
        container = get_container(lost)
        lost.crash()

        follow(wait_for_advice(survivor, "status", "no leader: 1 of 2"), survivor)
        lost.start()
        follow(wait_for_advice(survivor, "status", "docker node demote"), lost, survivor)

        wait_for_managers(lost, 2)
        check_recovered(survivor, lost)
        assert get_container(lost) == container


@pytest.mark.parametrize(("size", "managers"), [(3, 1), (5, 5)])
def test_lost_node_is_removed_after_its_volumes_are_restored(size, managers):
    with (
        swarm_with_data(size, managers, home=1) as (manager, lost, empty, *others),
        run_s3(lost.network) as s3,
    ):
        manager.docker("secret", "create", "backups", "-", stdin=s3.build_secret().encode())
        manager.skep("cluster", "label", "skep.backup.repository=backups")
        manager.docker(
            "service", "update", "-d", "--constraint-rm", "node.hostname==host1", "shop_db"
        )
        for other in others:
            manager.docker("node", "update", "--availability=pause", other.hostname)
        manager.skep("volume", "backup", "shop_rows")
        for host in (lost, empty):
            host.kill_processes()
            host.run("ip", "link", "set", "eth0", "down")

        for host in (empty, lost):
            advice = wait_for_advice(manager, "status", f"docker node rm --force {host.hostname}")
            assert ("skep node recover" in advice) == (host is lost)
            follow(advice, manager)

        check_recovered(manager, manager)
        assert {*nodes(manager)} == {host.hostname for host in (manager, *others)}


def test_removed_node_joins_again_with_its_volumes():
    with swarm_with_data(2, managers=1, home=1) as (manager, removed):
        manager.docker("node", "rm", "--force", removed.hostname)

        follow(wait_for_advice(removed, "doctor", "refuse this node"), removed, manager)
        wait_until(lambda: "same name" in manager.skep("volume", "ls"), "the volume's report")
        assert "host1 has joined again" in shell.run(manager, "skep node recover host1", 1)
        follow_advice_on_homes(manager, removed)

        check_recovered(manager, removed)


@pytest.mark.parametrize(("managers", "name"), [(1, "certificates/node.key"), (3, "keys.json")])
def test_node_with_a_damaged_key_becomes_a_new_node_with_its_volumes(managers, name):
    with swarm_with_data(max(managers, 2), managers, home=1) as (manager, damaged, *others):
        damage(damaged, name)

        follow(wait_for_advice(damaged, "doctor", "is damaged"), damaged, manager)
        follow_advice_on_homes(manager, damaged)

        wait_for_managers(manager, managers)
        check_recovered(manager, damaged)
        assert len(manager.get("/nodes")) == 2 + len(others)


@pytest.mark.parametrize("name", ["raft.db", "keys.json"])
def test_only_manager_with_damaged_state_is_restored_in_place(name):
    with swarm_with_data(1, managers=1, home=0) as (manager,):
        shell.run(manager, "skep cluster backup cluster.bak --key-file cluster.key")
        shell.run(manager, "skep cluster backup other.bak --key-file other.key")
        container = get_container(manager)
        damage(manager, name)
        advice = wait_for_advice(manager, "doctor", "It is the only manager")

        wrong = "skep cluster restore cluster.bak --key-file other.key"
        assert "not its key" in shell.run(manager, wrong, exit_code=1)
        assert get_container(manager) == container
        follow(advice, manager, FILE="cluster.bak", KEY="cluster.key")
        follow_advice_on_homes(manager, manager)

        check_recovered(manager, manager)
        [kept] = (manager.root / "data/swarm-backups").iterdir()
        assert (kept / name).read_bytes().startswith(b"garbage")


def test_only_manager_returns_with_the_files_from_a_backup_of_its_machine():
    with swarm_with_data(1, managers=1, home=0) as (manager,):
        folder, copy = manager.root / "data/swarm", manager.root / "copy"
        manager.crash()
        shutil.copytree(folder, copy)
        manager.start()
        damage(manager, "raft.db")
        wait_for_advice(manager, "doctor", "Put the files of its folder swarm back")

        manager.stop()
        shutil.copytree(copy, folder, dirs_exist_ok=True)
        manager.start()

        check_recovered(manager, manager)


@pytest.mark.parametrize("flags", [(), ("--autolock",)])
def test_forced_leave_of_the_last_manager_can_be_undone(flags):
    with hosts_on_a_lan(2) as hosts:
        manager, worker = hosts
        start_all(hosts)
        output = init_swarm(manager, *flags)
        join(worker, manager, "worker")
        add_data(hosts, manager)
        node_id = manager.info()["NodeID"]
        manager.docker("swarm", "leave", "--force")
        init_swarm(manager)  # a second leave must not replace the first one's backup
        manager.docker("swarm", "leave", "--force")
        first, _ = sorted((manager.root / "data/swarm-backups").iterdir())

        folder = {"/var/lib/skep/swarm-backups/1-20260131T120000Z": str(first)}
        undo = example("recovery.md", "undo-leave", folder)
        assert ("docker swarm unlock" in shell.run(manager, undo)) == bool(flags)
        if flags:
            assert manager.info()["LocalNodeState"] == "locked"
            assert unlock(manager, parse_unlock_key(output)) == ""

        wait_for_node_state(manager, worker, "Ready")
        check_recovered(manager, manager)
        assert manager.info()["NodeID"] == node_id


def test_manager_that_leaves_a_working_cluster_keeps_no_secrets():
    with hosts_on_a_lan(2) as hosts:
        create_swarm(hosts, managers=2)

        hosts[1].docker("swarm", "leave", "--force")

        assert [*(hosts[1].root / "data").glob("swarm*/*")] == []


def test_home_whose_directory_is_lost_gets_no_empty_one_unasked():
    with swarm_with_data(1, managers=1, home=0) as (host,):
        volume, aside = host.root / "data/volumes/shop_rows", host.root / "data/aside"

        def reboot_without_volume():
            host.kill_processes()
            volume.rename(aside)
            host.start()
            return wait_for_advice(host, "status", "shop_rows is missing on this node")

        reboot_without_volume()
        host.docker("run", "--rm", "-v", "shop_rows:/data", "busybox", "ls", "/data", check=False)
        assert not volume.exists()
        aside.rename(volume)
        check_recovered(host, host)

        assert "`skep volume release shop_rows`" in reboot_without_volume()
        host.skep("volume", "release", "shop_rows")
        wait_until(lambda: get_container(host), "a task on an empty volume", 60)
        assert [*(volume / "_data").iterdir()] == []
