"""Cluster volumes on three managers, by the manual, with the driver of tests/clients/jobs/csi."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.integration.cluster.services import create_service, wait_for_tasks
from tests.integration.cluster.swarm import leader_of, output_or_error, wait_for_managers
from tests.manual import shell
from tests.manual.pages import example
from tests.support.go_plugins import install_csi_plugin
from tests.support.waiting import wait_until

MANAGERS = 3
HEARTBEAT = "2s"


@pytest.fixture(scope="module")
def storage(swarm, tmp_path_factory):
    """Install the plugin on all hosts; provide the directory that their plugins share."""
    directory = tmp_path_factory.mktemp("storage")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda host: install_csi_plugin(host, directory), swarm))
    wait_until(
        lambda: all(node["Description"].get("CSIInfo") for node in swarm[0].get("/nodes")),
        "all nodes to report the plugin",
        60,
    )
    return directory


@pytest.fixture(scope="module")
def journal(swarm, storage):
    """Start the manual's service; provide the file to which each of its tasks adds its host."""
    assert (
        "journal" in shell.run(swarm[0], example("cluster-volumes.md", "create")).splitlines()[-1]
    )
    path = storage / "vol-journal/data/hosts"
    wait_until(lambda: path.exists() and path.read_text(), "the first task to write", 60)
    return path


def read_calls(storage, volume):
    """Return the method, node and token of each call for a volume."""
    lines = (line.split(" ") for line in (storage / "calls").read_text().splitlines())
    return [(method, node, token) for method, id_, node, token in lines if id_ == f"vol-{volume}"]


def assert_never_on_two_nodes(storage, volume):
    holder = None
    for method, node, _ in read_calls(storage, volume):
        if method == "ControllerPublishVolume":
            holder = holder or node
        assert node == holder, read_calls(storage, volume)
        if method == "ControllerUnpublishVolume":
            holder = None


def get_writer(hosts, journal):
    return next(host for host in hosts if host.hostname == journal.read_text().split()[-1])


def wait_for_reason(manager, service, text):
    wait_until(
        lambda: text in output_or_error(manager, "service", "ps", "--no-trunc", service), text, 60
    )


def create_volume(manager, *args):
    return output_or_error(manager, "volume", "create", "-d", "disks", *args)


def test_data_follows_the_service_over_three_nodes(swarm, storage, journal):
    manager = swarm[0]
    shell.run(manager, "printf second-token | skep secret rotate storage-token -")
    for _ in range(2):
        old = get_writer(swarm, journal)
        assert "in use" in output_or_error(old, "plugin", "disable", "disks")
        manager.docker("node", "update", "--availability", "drain", old.hostname)
        wait_until(lambda old=old: get_writer(swarm, journal) is not old, "the move", 60)
        assert [*(old.root / "data/cluster-volumes").iterdir()] == []
    for host in swarm:
        manager.docker("node", "update", "--availability", "active", host.hostname)

    assert set(journal.read_text().split()) == {host.hostname for host in swarm}
    assert [(method, token) for method, _, token in read_calls(storage, "journal")[:9]] == [
        ("ControllerPublishVolume", "first-token"),
        ("NodeStageVolume", "first-token"),
        ("NodePublishVolume", "first-token"),
        ("NodeUnpublishVolume", ""),
        ("NodeUnstageVolume", ""),
        ("ControllerUnpublishVolume", "second-token"),
        ("ControllerPublishVolume", "second-token"),
        ("NodeStageVolume", "second-token"),
        ("NodePublishVolume", "second-token"),
    ]
    assert "volume journal" in output_or_error(manager, "secret", "rm", "storage-token")
    assert "is in use on host" in output_or_error(manager, "volume", "rm", "-f", "journal")


def test_stack_mounts_a_group_and_a_shared_volume(swarm, storage):
    manager = swarm[1]
    shell.run(manager, example("cluster-volumes.md", "stack"))
    for task in wait_for_tasks(manager, "render_worker", 2):
        script = "touch /scratch/used && ! touch /assets/used"
        manager.docker("exec", f"render_worker.{task['Slot']}", "sh", "-c", script)
    assert len([*storage.glob("vol-scratch-?/data/used")]) == 2

    shell.run(manager, example("cluster-volumes.md", "remove", {"sleep 1": "sleep 0.1"}))

    wait_for_reason(manager, "render_worker", "volume assets does not exist")
    assert not (storage / "vol-assets").exists()
    manager.docker("stack", "rm", "render")


def test_block_volume_is_a_device_on_a_node_of_its_topology(swarm, storage):
    manager, host = swarm[0], swarm[2]
    create_volume(manager, "--type", "block", "--topology-required", f"rack={host.hostname}", "raw")
    mount = "type=cluster,src=raw,dst=/dev/raw"
    create_service(manager, "raw", "--mount", mount, "busybox", "sleep", "1000")

    (task,) = wait_for_tasks(manager, "raw", 1)

    assert task["NodeID"] == host.info()["NodeID"]
    assert manager.docker("exec", "raw.1", "head", "-c2", "/dev/raw").stdout == "\0\0"
    manager.docker("service", "rm", "raw")


def test_errors_name_the_plugin(swarm, storage):
    manager = swarm[2]
    assert "no enabled plugin tapes" in create_volume(manager, "-d", "tapes", "--type=mount", "x")
    create_volume(manager, "--type=mount", "-o", "refuse=quota is 100% used", "large")

    wait_until(lambda: "Status" in manager.get("/volumes/large"), "the plugin's refusal")

    errors = manager.get("/volumes/large")["Status"]["Errors"]
    assert errors == ["plugin disks: CreateVolume: quota is 100% used"]
    assert manager.docker("volume", "ls", "-qf", "name=lar").stdout == "large\n"
    manager.docker("volume", "rm", "large")
    wait_until(lambda: "large" not in manager.docker("volume", "ls").stdout, "the removal")


def test_daemon_killed_during_a_mount_undoes_it_after_its_restart(swarm, storage):
    manager = leader_of(swarm)
    host = next(host for host in swarm if host is not manager)
    hold, held = storage / "hold-NodePublishVolume", storage / f"held-on-{host.hostname}"
    hold.touch()
    create_volume(manager, "--type=mount", f"--topology-required=rack={host.hostname}", "half")
    volume_id = manager.get("/volumes/half")["ClusterVolume"]["ID"]
    create_service(manager, "half", "--mount=type=cluster,src=half,dst=/d", "busybox", "top")
    wait_until(held.exists, "the node's call", 60)

    host.crash()
    hold.unlink()
    manager.docker("service", "rm", "half")
    wait_until(lambda: volume_id in " ".join(host.mounts()), "the plugin to finish")
    held.unlink()
    host.start()

    wait_until(lambda: not [*storage.glob("vol-half/attached-*")], "the detach", 60)
    assert volume_id not in " ".join(host.mounts())
    wait_for_managers(manager, 3)


def test_leader_killed_with_a_writer_and_an_open_call_causes_no_second_writer(
    swarm, storage, journal
):
    leader = leader_of(swarm)
    survivor = next(host for host in swarm if host is not leader)
    pin = f"node.hostname=={leader.hostname}"
    survivor.docker("service", "update", "-d", "--constraint-add", pin, "writer")
    wait_until(lambda: get_writer(swarm, journal) is leader, "the move to the leader", 60)
    (writer,) = wait_for_tasks(survivor, "writer", 1)
    survivor.docker("service", "update", "-d", "--constraint-rm", pin, "writer")
    (storage / "hold-ControllerPublishVolume").touch()
    create_volume(survivor, "--type=mount", f"--topology-required=rack={survivor.hostname}", "late")
    create_service(
        survivor, "late", "--mount=type=cluster,src=late,dst=/d", "busybox", "sleep", "1000"
    )
    wait_until((storage / f"held-on-{leader.hostname}").exists, "the leader's call", 60)
    before = journal.read_text()

    leader.crash()
    wait_for_reason(survivor, "writer", f"may be in use on {leader.hostname}, which is down")
    (storage / "hold-ControllerPublishVolume").unlink()
    wait_for_tasks(survivor, "late", 1)
    assert journal.read_text() == before

    leader.start()
    assert wait_for_tasks(survivor, "writer", 1)[0]["ID"] == writer["ID"]
    assert journal.read_text() == before
    assert_never_on_two_nodes(storage, "journal")
    assert_never_on_two_nodes(storage, "late")
    wait_for_managers(survivor, 3)


def test_operator_frees_the_volume_of_a_dead_node(swarm, storage, journal):
    # The last test, since it removes a node.
    dead = get_writer(swarm, journal)
    survivor = next(host for host in swarm if host is not dead)
    dead.kill_processes()
    wait_for_reason(survivor, "writer", f"may be in use on {dead.hostname}, which is down")

    shell.run(
        survivor,
        example("cluster-volumes.md", "free", {"host2": dead.hostname, "sleep 1": "sleep 0.1"}),
    )

    wait_until(lambda: get_writer(swarm, journal) is not dead, "the move", 60)
    assert_never_on_two_nodes(storage, "journal")
