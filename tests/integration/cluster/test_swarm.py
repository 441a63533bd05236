"""Everyday node operations through the Docker CLI, on three managers and a worker."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from skep.pki.keyring import KEY_FILE, kek_digest, read_key_file
from skep.pki.tokens import parse_unlock_key
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.lan import is_alive
from tests.integration.cluster.swarm import (
    change_role,
    configs,
    create_swarm,
    is_leaderless,
    join,
    join_token,
    leader_of,
    nodes,
    output_or_error,
    wait_for_managers,
    wait_for_node_state,
    write_with_retry,
)
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def swarm() -> Iterator[Cluster]:
    """Provide one swarm to all tests here; each must leave three managers and one worker."""
    with hosts_on_a_lan(4) as hosts:
        create_swarm(hosts, managers=3)
        yield hosts


@pytest.fixture(autouse=True)
def _check_managers(swarm: Cluster) -> Iterator[None]:
    """Check that the test left all managers reachable."""
    yield
    wait_for_managers(swarm[0], 3)


def test_every_manager_shows_the_same_nodes(swarm: Cluster) -> None:
    *managers, worker = swarm

    listings = [nodes(host) for host in managers]

    for rows in listings:
        for row in rows.values():
            del row["Self"]
    assert listings[0] == listings[1] == listings[2]
    assert set(listings[0]) == {"host0", "host1", "host2", "host3"}
    assert {row["Status"] for row in listings[0].values()} == {"Ready"}
    assert "Worker nodes can't be used to view or modify cluster state" in output_or_error(
        worker, "node", "ls"
    )


def test_docker_info_reports_each_nodes_role(swarm: Cluster) -> None:
    wait_until(lambda: swarm[0].info()["Managers"] == 3, "the roles to be written down")

    infos = [host.info() for host in swarm]

    assert [info["LocalNodeState"] for info in infos] == ["active"] * 4
    assert [info["ControlAvailable"] for info in infos] == [True, True, True, False]
    assert [(info["Nodes"], info["Managers"]) for info in infos[:3]] == [(4, 3)] * 3
    for host, info in zip(swarm, infos, strict=True):
        assert host.address == info["NodeAddr"]
        assert len(info["RemoteManagers"]) == 3


def test_write_at_one_manager_is_immediately_readable_at_the_others(swarm: Cluster) -> None:
    """Reads are linearizable on every manager."""
    for number, writer in enumerate(swarm[:3]):
        writer.docker("config", "create", f"c{number}", "-", stdin=b"x")
        for reader in swarm[:3]:
            assert f"c{number}" in configs(reader)
        swarm[(number + 1) % 3].docker("config", "rm", f"c{number}")


def test_worker_is_promoted_and_demoted(swarm: Cluster) -> None:
    """Its manager process starts and stops, and demotion deletes the Raft log and the keys."""
    first, worker = swarm[0], swarm[3]

    change_role(first, "promote", "host3")
    assert [member["IsVoter"] for member in first.get("/cluster/status")["Members"]] == [True] * 4
    assert nodes(worker)["host3"]["ManagerStatus"] == "Reachable"
    assert (worker.root / "data/swarm/raft.db").exists()

    change_role(worker, "demote", "host3")
    assert not worker.info()["ControlAvailable"]
    assert nodes(first)["host3"]["ManagerStatus"] == ""
    wait_until(lambda: worker.manager_pid() is None, "the manager to exit", 30)
    state_files = [worker.root / "data/swarm" / name for name in ("raft.db", "keys.json")]
    wait_until(lambda: not any(file.exists() for file in state_files), "the state to be gone")
    wait_for_node_state(first, worker, "Ready")


def test_manager_demoted_and_immediately_promoted_is_a_manager_again(swarm: Cluster) -> None:
    first, second = swarm[:2]
    before = second.manager_pid()

    change_role(first, "demote", "host1")
    change_role(first, "promote", "host1")

    wait_until(lambda: second.manager_pid() not in {None, before}, "another manager", 30)
    wait_for_managers(first, 3)
    wait_until(lambda: second.info()["ControlAvailable"], "it to serve", 30)


def test_manager_leaves_by_force_and_rejoins(swarm: Cluster) -> None:
    """The node is inactive immediately, and its daemon can be restarted afterwards."""
    first, third = swarm[0], swarm[2]
    node_id = third.info()["NodeID"]

    assert third.docker("swarm", "leave", "--force").stdout == "Node left the swarm.\n"

    assert third.info()["LocalNodeState"] == "inactive"
    assert third.manager_pid() is None
    wait_for_managers(first, 2)
    third.stop()
    third.start()
    first.docker("node", "rm", "--force", node_id)
    join(third, first, "manager")


def test_demoted_leader_leaves_and_is_removed_without_force(swarm: Cluster) -> None:
    leader = leader_of(swarm[:3])
    other = next(host for host in swarm[:3] if host is not leader)
    node_id = leader.info()["NodeID"]

    change_role(other, "demote", node_id)
    leader.docker("swarm", "leave")
    other.docker("node", "rm", node_id)

    assert leader.hostname not in nodes(other)
    join(leader, other, "manager")


def test_autolock_is_on_every_managers_disk_when_the_command_returns(swarm: Cluster) -> None:
    def read_locks() -> set[str]:
        paths = [host.root / "data/swarm" / KEY_FILE for host in swarm[:3]]
        files = [read_key_file(path.read_bytes(), str(path)) for path in paths]
        return {file.kek_digest if file.is_locked else "unlocked" for file in files}

    swarm[1].docker("swarm", "update", "--autolock")
    assert "unlocked" not in read_locks()

    key = swarm[2].docker("swarm", "unlock-key", "-q", "--rotate").stdout.strip()
    assert read_locks() == {kek_digest(parse_unlock_key(key))}

    swarm[0].docker("swarm", "update", "--autolock=false")
    assert read_locks() == {"unlocked"}


def test_worker_leaves_is_removed_and_rejoins(swarm: Cluster) -> None:
    first, worker = swarm[0], swarm[3]
    node_id = worker.info()["NodeID"]
    assert "is not down and can't be removed" in output_or_error(first, "node", "rm", node_id)

    assert worker.docker("swarm", "leave").stdout == "Node left the swarm.\n"
    assert worker.info()["LocalNodeState"] == "inactive"
    first.docker("node", "rm", node_id)
    assert "host3" not in nodes(first)

    # A join needs no --advertise-addr: only one of the two addresses routes to the managers.
    worker.run("ip", "link", "add", "other", "type", "bridge")
    worker.run("ip", "address", "add", "198.51.100.7/24", "dev", "other")
    worker.run("ip", "link", "set", "other", "up")
    assert "multiple addresses" in output_or_error(worker, "swarm", "init")
    assert join(worker, first, "worker") == "This node joined a swarm as a worker.\n"
    assert node_id != worker.info()["NodeID"]
    assert worker.address == worker.info()["NodeAddr"]
    wait_for_node_state(first, worker, "Ready")


def test_removed_node_is_rejected_until_it_rejoins(swarm: Cluster) -> None:
    first, worker = swarm[0], swarm[3]

    first.docker("node", "rm", "--force", "host3")

    wait_until(lambda: worker.info()["LocalNodeState"] == "error", "the refusal", 30)
    assert "swarm leave" in worker.info()["Error"]
    worker.docker("swarm", "leave", "--force")
    join(worker, first, "worker")
    wait_for_node_state(first, worker, "Ready")


def test_availability_and_labels_are_stored_and_listed(swarm: Cluster) -> None:
    first, worker = swarm[0], swarm[3]

    first.docker("node", "update", "--availability", "drain", "--label-add", "zone=a", "host3")

    assert nodes(swarm[1])["host3"]["Availability"] == "Drain"
    output = first.docker("node", "ls", "--filter", "node.label=zone=a", "-q").stdout
    assert worker.info()["NodeID"] == output.strip()
    first.docker("node", "update", "--availability", "active", "--label-rm", "zone", "host3")


def test_every_manager_publishes_swarm_events(swarm: Cluster) -> None:
    before = datetime.now(UTC).timestamp() - 1

    swarm[0].docker("node", "update", "--availability", "pause", "host3")
    swarm[0].docker("node", "update", "--availability", "active", "host3")

    args = ("events", "--filter", "scope=swarm", "--since", f"{before:.9f}", "--until", "0s")
    expected = "availability.new=active, availability.old=pause, name=host3"
    for manager in swarm[:3]:
        wait_until(lambda manager=manager: expected in manager.docker(*args).stdout, "the events")  # type: ignore[misc] # bound


def test_restarted_manager_does_not_publish_old_events_again(swarm: Cluster) -> None:
    follower = next(host for host in swarm[:3] if host is not leader_of(swarm[:3]))
    follower.docker("network", "create", "-d", "overlay", "before-restart")
    args = ("events", "--filter", "scope=swarm", "--since", "1h", "--until", "0s")
    wait_until(lambda: "name=before-restart" in follower.docker(*args).stdout, "the first event")

    before = follower.manager_pid()
    follower.kill_manager()
    wait_until(lambda: follower.manager_pid() not in {None, before}, "another manager")
    wait_until(lambda: follower.info()["ControlAvailable"], "it to serve", 30)
    config_name = write_with_retry(follower)

    wait_until(lambda: f"name={config_name}" in follower.docker(*args).stdout, "the second event")
    assert follower.docker(*args).stdout.count("name=before-restart") == 1
    follower.docker("network", "rm", "before-restart")


def test_rotated_join_token_is_refused(swarm: Cluster) -> None:
    first, worker = swarm[0], swarm[3]
    old, node_id = join_token(first, "worker"), worker.info()["NodeID"]
    first.docker("swarm", "join-token", "--rotate", "worker")
    worker.docker("swarm", "leave")
    first.docker("node", "rm", "--force", node_id)

    refused = output_or_error(worker, "swarm", "join", "--token", old, f"{first.address}:2377")

    assert "A valid join token is necessary to join this cluster" in refused
    assert worker.info()["LocalNodeState"] == "inactive"
    join(worker, first, "worker")
    wait_for_node_state(first, worker, "Ready")


def test_manager_does_not_leave_without_force(swarm: Cluster) -> None:
    error = output_or_error(swarm[1], "swarm", "leave")

    assert error.startswith(
        "Error response from daemon: You are attempting to leave the swarm on a node that is "
        "participating as a manager."
    )
    assert swarm[1].info()["ControlAvailable"]


def test_writes_continue_after_the_leader_is_killed(swarm: Cluster) -> None:
    """The old leader catches up when its host restarts."""
    managers = swarm[:3]
    leader = leader_of(managers)
    others = [host for host in managers if host is not leader]

    leader.crash()

    config_name = write_with_retry(others[0])
    assert config_name in configs(others[1])
    wait_until(
        lambda: nodes(others[0])[leader.hostname]["ManagerStatus"] == "Unreachable",
        "the loss to be seen",
    )
    leader.start()
    wait_for_managers(leader, 3)
    assert config_name in configs(leader)


def test_daemon_restarts_a_killed_manager(swarm: Cluster) -> None:
    follower = next(host for host in swarm[:3] if host is not leader_of(swarm[:3]))
    before = follower.manager_pid()

    follower.kill_manager()

    wait_until(lambda: follower.manager_pid() not in {None, before}, "another manager")
    wait_until(lambda: follower.info()["ControlAvailable"], "it to serve", 30)


def test_manager_exits_when_its_daemon_is_killed(swarm: Cluster) -> None:
    """Otherwise two managers would share one state directory and one Raft ID."""
    follower = next(host for host in swarm[:3] if host is not leader_of(swarm[:3]))
    manager = follower.manager_pid()
    assert manager is not None

    follower.kill()

    wait_until(lambda: not is_alive(manager), "the manager's end")
    follower.start()
    wait_until(lambda: follower.info()["ControlAvailable"], "another one", 30)


def test_lost_quorum_is_reported_and_recovers(swarm: Cluster) -> None:
    """Reads and writes fail with an error instead of hanging."""
    survivor, *frozen = swarm[:3]
    for host in frozen:
        host.freeze()
    try:
        wait_until(lambda: is_leaderless(survivor), "the loss of quorum", 30)
        assert "does not have a leader" in output_or_error(
            survivor, "config", "create", "c", "/etc/hosts"
        )
        info = survivor.info()
        assert (info["LocalNodeState"], info["ControlAvailable"]) == ("active", True)
        assert "does not have a leader" in info["Error"]
    finally:
        for host in frozen:
            host.thaw()

    wait_for_managers(survivor, 3)


def test_cluster_status_lists_members_leader_and_quorum(swarm: Cluster) -> None:
    status = json.loads(swarm[1].skep("cluster", "status", "--json"))

    assert status["HasQuorum"]
    assert {member["Hostname"] for member in status["Members"]} == {"host0", "host1", "host2"}
    assert sum(member["IsLeader"] for member in status["Members"]) == 1


def test_doctor_passes_and_then_names_an_unresponsive_manager(swarm: Cluster) -> None:
    first, second, third = swarm[:3]
    for host in swarm:
        assert host.skep("doctor") == "This node has no known faults.\n"

    third.freeze()
    try:
        wait_until(
            lambda: "manager host2: " in second.skep("doctor", check=False), "the silent one", 30
        )
    finally:
        third.thaw()
    wait_for_managers(first, 3)
