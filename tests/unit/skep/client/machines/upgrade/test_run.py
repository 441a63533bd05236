"""The course of an upgrade, on a cluster in memory."""

import math

import pytest

from skep.api.errors import Unavailable
from skep.client.machines.machine import ScriptResult
from skep.client.machines.record import RECORD_FILE, read_record
from skep.client.machines.upgrade.core.claim import CLAIM_LABEL, LONG_HEARTBEAT_NS, ClaimLost
from skep.client.machines.upgrade.run import Halted
from tests.fakes.upgrade_cluster import FACTS, NEW, OLD, USUAL_SPEC, FakeCluster

ORDER = ["worker1", "worker2", "manager2", "manager3", "manager1"]


@pytest.fixture
def cluster():
    return FakeCluster("manager1", "manager2", "manager3", "worker1", "worker2")


def one_at_a_time(*names):
    return [(name, []) for name in names]


def on_install(node, **changes):
    node.on_install = lambda: vars(node).update(changes)


def interrupt():
    raise KeyboardInterrupt


def test_workers_come_first_and_the_leader_last_and_the_spec_is_restored(cluster):
    cluster.upgrade()

    assert cluster.installs == one_at_a_time(*ORDER)
    assert cluster.spec == USUAL_SPEC
    assert [node.files for node in cluster.nodes.values()] == [{}] * 5


@pytest.mark.parametrize("names", [["manager1"], ["manager1", "manager2"]])
def test_one_or_two_managers_are_upgraded_although_they_lose_their_quorum(names):
    cluster = FakeCluster(*names)

    cluster.upgrade()

    assert cluster.installs == one_at_a_time(*reversed(names))


def test_order_follows_a_new_leader(cluster):
    cluster.nodes["worker2"].on_install = lambda: vars(cluster).update(
        leader=cluster.nodes["manager2"]
    )

    cluster.upgrade()

    assert cluster.installs[2:] == one_at_a_time("manager1", "manager3", "manager2")


def test_heartbeat_period_is_long_while_a_node_restarts(cluster):
    periods = []
    cluster.nodes["worker1"].on_install = lambda: periods.append(cluster.spec["Dispatcher"])

    cluster.upgrade()

    assert periods == [{"HeartbeatPeriod": LONG_HEARTBEAT_NS}]


def test_locked_managers_are_unlocked(cluster):
    cluster.unlock_key = "SWMKEY-1-x"

    cluster.upgrade()

    assert cluster.installs == one_at_a_time(*ORDER)


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ({"back_at_s": math.inf}, "the daemon is not running"),
        ({"build": OLD}, r"it still runs Skep 0.3.0 \(aaaaaaa\)"),
        ({"lag": 1000}, "the manager of manager2 has not caught up"),
        ({"is_locked": True}, "its state in the swarm is locked"),
    ],
)
def test_upgrade_stops_at_a_node_that_is_not_back(cluster, fault, reason):
    on_install(cluster.nodes["manager2"], **fault)

    with pytest.raises(Halted, match=f"manager2 has not come back: after 60 s, {reason}"):
        cluster.upgrade()

    assert cluster.installs == one_at_a_time(*ORDER[:3])
    assert cluster.spec["Dispatcher"] == USUAL_SPEC["Dispatcher"]
    assert cluster.spec["Labels"][CLAIM_LABEL].startswith("node=idmanager2 ")


def test_failure_of_apt_stops_the_upgrade_with_its_message(cluster):
    cluster.nodes["worker1"].on_install = lambda: ScriptResult("E: the disk is full", "", 100)

    with pytest.raises(Halted, match="the disk is full"):
        cluster.upgrade()


def test_next_run_begins_with_the_node_whose_daemon_has_stayed_down(cluster):
    on_install(cluster.nodes["manager2"], back_at_s=math.inf)
    with pytest.raises(Halted):
        cluster.upgrade()
    on_install(cluster.nodes["manager2"])

    cluster.upgrade()

    assert cluster.installs[3:] == one_at_a_time(*ORDER[2:])
    assert cluster.spec == USUAL_SPEC


def test_broken_node_can_be_skipped(cluster):
    on_install(cluster.nodes["worker1"], back_at_s=math.inf)
    with pytest.raises(Halted):
        cluster.upgrade()

    cluster.upgrade(skipped=["worker1"])

    assert [name for name, _ in cluster.installs] == ORDER
    assert cluster.spec == USUAL_SPEC


def test_lost_connection_during_the_installation_does_not_stop_the_upgrade(cluster):
    cluster.nodes["worker1"].on_install = lambda: Unavailable("lost the connection")

    cluster.upgrade()

    assert cluster.installs == one_at_a_time(*ORDER)


@pytest.mark.parametrize("containers", [{}, {"web-worker1": "tuesday"}])
def test_stopped_or_restarted_container_stops_the_upgrade_once(cluster, containers):
    on_install(cluster.nodes["worker1"], containers=containers)

    with pytest.raises(Halted, match="stopped or restarted meanwhile: web-worker1"):
        cluster.upgrade()
    assert (len(cluster.installs), cluster.spec) == (1, USUAL_SPEC)
    cluster.upgrade()

    assert cluster.installs == one_at_a_time(*ORDER)


def test_run_after_an_interruption_unlocks_the_node_and_compares_its_containers(cluster):
    node = cluster.nodes["manager2"]
    cluster.unlock_key, node.on_install = "SWMKEY-1-x", interrupt
    with pytest.raises(KeyboardInterrupt):
        cluster.upgrade()
    node.back_at_s, node.containers = 0, {}

    with pytest.raises(Halted, match="meanwhile: web-manager2"):
        cluster.upgrade()

    assert (node.is_locked, len(cluster.installs)) == (False, 3)


def resume_after_a_task_has_ended(cluster, state, service_versions):
    """Interrupt an upgrade, end a task of its node in a state ("" to forget it), and resume."""

    def store(state, desired_state, versions):
        task = {"ID": "t", "ServiceID": "s", "Status": {"State": state}}
        cluster.responses["/tasks"] = [task | {"DesiredState": desired_state}] if state else []
        cluster.responses["/services"] = [{"ID": "s", "Version": {"Index": n}} for n in versions]

    node = cluster.nodes["worker1"]
    node.labels, node.on_install = {"com.docker.swarm.task.id": "t"}, interrupt
    store("running", "running", [1])
    with pytest.raises(KeyboardInterrupt):
        cluster.upgrade()
    node.back_at_s, node.containers = 0, {}
    store(state, "shutdown", service_versions)
    cluster.upgrade()


@pytest.mark.parametrize(("state", "versions"), [("shutdown", [2]), ("", [2]), ("", [])])
def test_resumed_upgrade_passes_a_task_that_a_deploy_has_stopped(cluster, state, versions):
    resume_after_a_task_has_ended(cluster, state, versions)

    assert cluster.installs == one_at_a_time(*ORDER)


@pytest.mark.parametrize(("state", "versions"), [("failed", [2]), ("shutdown", [1]), ("", [1])])
def test_resumed_upgrade_halts_for_a_task_that_no_deploy_has_stopped(cluster, state, versions):
    with pytest.raises(Halted, match="meanwhile: web-worker1"):
        resume_after_a_task_has_ended(cluster, state, versions)


def test_node_that_fails_meanwhile_stops_the_upgrade_before_the_next_one(cluster):
    cluster.nodes["worker2"].on_install = lambda: vars(cluster.nodes["worker1"]).update(
        back_at_s=math.inf
    )

    with pytest.raises(Halted, match="between two nodes: after 60 s, worker1 is down"):
        cluster.upgrade()

    assert (len(cluster.installs), cluster.spec) == (2, USUAL_SPEC)


def test_update_that_begins_meanwhile_delays_the_next_node(cluster):
    updating = {"ID": "x", "Spec": {"Name": "web"}, "UpdateStatus": {"State": "updating"}}
    times = []
    cluster.nodes["worker1"].on_install = lambda: cluster.responses["/services"].append(updating)
    cluster.on_sleep = lambda: cluster.now_s == 30 and cluster.responses["/services"].clear()
    cluster.nodes["worker2"].on_install = lambda: times.append(cluster.now_s)

    cluster.upgrade()

    assert times == [30]


def test_upgrade_that_was_planned_before_another_began_changes_nothing(cluster):
    late_plan = cluster.plan()

    def start_second():
        with pytest.raises(ClaimLost):
            cluster.upgrade(late_plan)

    cluster.nodes["manager2"].on_install = start_second

    cluster.upgrade()

    assert cluster.installs == one_at_a_time(*ORDER)


def test_second_upgrade_takes_over_at_the_same_node_and_stops_the_first(cluster):
    node = cluster.nodes["manager2"]
    inspect = node.answers["dpkg-deb --field"]

    def take_over(*_):
        """Run while the first upgrade has its claim, but has yet to install."""
        node.answers["dpkg-deb --field"] = inspect
        cluster.upgrade()
        return inspect

    node.answers["dpkg-deb --field"] = take_over

    with pytest.raises(ClaimLost):
        cluster.upgrade()

    assert cluster.installs == one_at_a_time(*ORDER)
    assert ({node.build for node in cluster.nodes.values()}, cluster.spec) == ({NEW}, USUAL_SPEC)


def test_nodes_get_the_programs_of_wireguard_and_only_an_existing_record_lists_them(cluster):
    worker1, worker2 = cluster.nodes["worker1"], cluster.nodes["worker2"]
    worker1.files[RECORD_FILE] = b'{"version": 1, "packages": ["skep"]}'
    worker1.answers["=== values"] = FACTS.replace(
        "=== modules\n", "module_index\n=== modules\nwireguard\n"
    )

    cluster.upgrade()

    assert worker1.packages == {"wireguard-tools"}
    assert worker2.packages == {"wireguard-tools", "wireguard-go"}
    assert (read_record(worker1).packages, worker2.files) == (("skep", "wireguard-tools"), {})


def test_node_without_a_mirror_is_upgraded_with_a_warning_about_wireguard(cluster, capsys):
    cluster.nodes["worker1"].has_mirror = False

    cluster.upgrade()

    assert cluster.installs == one_at_a_time(*ORDER)
    assert "`apt-get install wireguard-tools wireguard-go` on worker1" in capsys.readouterr().err
