"""The obstacles that keep an upgrade from beginning."""

import math

import pytest

from skep.api.errors import NotFound
from skep.client.machines.core.package import Build
from skep.client.machines.machine import ScriptResult
from skep.client.machines.upgrade.prepare import NotReady, check_nodes
from tests.fakes.upgrade_cluster import NEW, FakeCluster

UPDATING = {"ID": "x", "Spec": {"Name": "web"}, "UpdateStatus": {"State": "updating"}}


@pytest.fixture
def cluster():
    return FakeCluster("manager1", "manager2", "manager3", "worker1")


def test_only_nodes_with_another_build_get_a_package(cluster):
    cluster.nodes["manager1"].build = cluster.nodes["manager2"].build = NEW
    cluster.nodes["manager3"].build = Build(NEW.version, "ccccccc")

    assert set(cluster.plan().packages) == {"idmanager3", "idworker1"}


def test_nodes_with_the_build_of_the_release_need_no_download(cluster):
    for node in cluster.nodes.values():
        node.build = NEW
    cluster.predict_newest_build = lambda: NEW
    cluster.find_newest = lambda *_: pytest.fail("a package was fetched")

    assert cluster.plan().packages == {}


def test_downgrade_is_refused_even_for_a_skipped_node(cluster):
    cluster.nodes["worker1"].build = Build("0.10.0")

    with pytest.raises(NotReady, match=r"worker1: it runs Skep 0\.10\.0, which is newer"):
        cluster.plan(skipped=["worker1"])


def test_machine_of_another_node_is_refused(cluster):
    with pytest.raises(NotReady, match="worker1: the machine at root@manager1 is the node idman"):
        cluster.plan(destinations={"worker1": cluster.leader.destination})


def test_down_node_must_be_skipped(cluster):
    cluster.nodes["worker1"].back_at_s = math.inf

    with pytest.raises(NotReady, match="worker1: the daemon is not running\n--skip"):
        cluster.plan()
    assert len(cluster.plan(skipped=["worker1"]).packages) == 3


def test_mistyped_node_is_refused(cluster):
    with pytest.raises(NotFound, match="no node 'wroker1'"):
        cluster.plan(skipped=["wroker1"])


def test_manager_does_not_restart_if_the_quorum_needs_it(cluster):
    cluster.nodes["manager3"].back_at_s = math.inf

    with pytest.raises(NotReady, match="no quorum while manager2 restarts"):
        cluster.plan(skipped=["manager3"])


def test_five_managers_can_spare_a_second_one():
    cluster = FakeCluster(*(f"manager{number}" for number in range(5)))
    cluster.nodes["manager4"].back_at_s = math.inf

    assert len(cluster.plan(skipped=["manager4"]).packages) == 4


def test_standalone_manager_must_be_skipped(cluster):
    nodes = cluster.respond("/nodes")
    nodes[1]["Description"]["Engine"]["Plugins"] = [{"Type": "Engine", "Name": "none"}]
    cluster.responses["/nodes"] = nodes

    with pytest.raises(NotReady, match="manager2: it is a standalone manager"):
        cluster.plan()
    assert len(cluster.plan(skipped=["manager2"]).packages) == 3


@pytest.mark.parametrize(
    "responses",
    [
        {"/services": [UPDATING]},
        {"/stacks": [{"Name": "web", "Revision": {"State": "deploying"}}]},
    ],
)
def test_deploy_in_progress_is_an_obstacle(cluster, responses):
    cluster.responses |= responses

    with pytest.raises(NotReady, match="web is being"):
        cluster.plan()


def test_rollout_at_a_gate_is_no_obstacle(cluster):
    cluster.responses |= {"/services": [UPDATING], "/services/x/rollout": {"State": "paused"}}

    assert len(cluster.plan().packages) == 4


def test_blockers_of_all_nodes_are_reported_together(cluster):
    for name in ("manager2", "worker1"):
        report = ScriptResult(f"All is well.\nWAIT: {name} is bad.\n", "", 1)
        cluster.nodes[name].answers["upgrade --check"] = report

    with pytest.raises(NotReady, match=r"manager2: manager2 is bad\.\n  worker1: worker1 is bad"):
        check_nodes(cluster.plan())
