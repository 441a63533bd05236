"""Claims under the leader's real loops, with simulated nodes and virtual time."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.member_names import list_dns_names
from manager.nodes.operations import remove_node
from manager.orchestrator.claims.operations import (
    ClaimInUse,
    NoSuchClaim,
    list_claims,
    move_claim,
    release_claim,
)
from manager.services.create import create_service
from skep.api.types.data.claims import CLAIMED_VOLUMES_LABEL
from skep.api.types.tasks import TaskState
from tests.stateful.cluster import NODES
from tests.stateful.invariants import live_tasks
from tests.stateful.machine import ClusterMachine
from tests.stateful.specs import KINDS

DATABASE = replace(KINDS["stateful"], Name="db")


@pytest.fixture
def machine():
    machine = ClusterMachine()
    yield machine
    machine.cluster.close()


@pytest.fixture
def cluster(machine):
    deploy(machine.cluster, DATABASE)
    return machine.cluster


def deploy(cluster, spec):
    cluster.call(create_service(cluster.env, spec))
    cluster.wait(2)


def get_task(cluster, slot):
    (task,) = (task for task in live_tasks(cluster.view, cluster.services[0]) if task.slot == slot)
    return task


def get_running_nodes(cluster):
    tasks = live_tasks(cluster.view, cluster.services[0])
    return {task.slot: task.node_id for task in tasks if task.status.State is TaskState.RUNNING}


def test_each_slot_claims_its_node_and_volume(cluster) -> None:
    nodes = get_running_nodes(cluster)

    claims = [(c.Name, c.NodeID, c.Volumes, c.State) for c in list_claims(cluster.env)]

    assert claims == [
        ("db.1", nodes[1], ["data-1"], "running"),
        ("db.2", nodes[2], ["data-2"], "running"),
    ]


def test_replacement_tells_its_node_which_volumes_must_exist(machine, cluster) -> None:
    assert get_task(cluster, 1).service_labels[CLAIMED_VOLUMES_LABEL] == ""

    machine.update_image(0, crashes=False, pause_s=20)

    assert get_task(cluster, 1).service_labels[CLAIMED_VOLUMES_LABEL] == "data-1"


@pytest.mark.parametrize("cause", ["drained", "down"])
def test_slot_waits_for_its_node_and_says_so(machine, cluster, cause) -> None:
    nodes, old = get_running_nodes(cluster), get_task(cluster, 1)
    if cause == "drained":
        machine.set_availability(nodes[1], "drain", pause_s=30)
    else:
        machine.lose_or_regain_node(nodes[1], loses_power=False, pause_s=30)

    reason = f"waits for the volume data-1 on host-{nodes[1]}, which is {cause}"
    tasks = live_tasks(cluster.view, cluster.services[0])
    assert [task.status.Err for task in tasks if task.slot == 1 and task.id != old.id] == [reason]
    assert (list_claims(cluster.env)[0].State, list_claims(cluster.env)[0].Reason) == (
        "waiting",
        reason,
    )

    machine.converge(finishes_rollouts=True)
    assert get_running_nodes(cluster) == nodes
    assert (get_task(cluster, 1).id == old.id) is (cause == "down")
    assert list_claims(cluster.env)[0].State == "running"


def test_slot_of_a_removed_node_waits_until_its_claim_is_moved(machine, cluster) -> None:
    nodes = get_running_nodes(cluster)
    machine.lose_or_regain_node(nodes[1], loses_power=True, pause_s=30)
    cluster.call(remove_node(cluster.env, nodes[1], force=True))
    cluster.wait(30)
    assert "has left the swarm: use `skep claim move db.1 NODE`" in get_task(cluster, 1).status.Err

    cluster.agents[nodes[2]].disk.volumes.add("data-1")
    cluster.call(move_claim(cluster.env, "db.1", f"host-{nodes[2]}"))
    cluster.wait(5)

    assert get_running_nodes(cluster) == {1: nodes[2], 2: nodes[2]}
    assert get_task(cluster, 1).service_labels[CLAIMED_VOLUMES_LABEL] == "data-1"


def test_released_slot_starts_on_another_node_with_a_new_volume(machine, cluster) -> None:
    nodes = get_running_nodes(cluster)
    machine.set_availability(nodes[1], "drain", pause_s=10)

    cluster.call(release_claim(cluster.env, "db.1"))
    cluster.wait(5)

    assert get_running_nodes(cluster)[1] == ({*NODES} - {*nodes.values()}).pop()
    assert get_task(cluster, 1).service_labels[CLAIMED_VOLUMES_LABEL] == ""


def test_task_on_a_down_node_does_not_outlive_its_claim(machine, cluster) -> None:
    old = get_task(cluster, 1)
    for node_id in NODES:
        cluster.cut_off(node_id, loses_power=False)
    cluster.wait(30)

    cluster.call(release_claim(cluster.env, "db.1"))
    machine.converge(finishes_rollouts=True)

    assert get_task(cluster, 1).id != old.id
    assert list_claims(cluster.env)[0].NodeID == get_task(cluster, 1).node_id


def test_claim_of_a_running_task_is_neither_moved_nor_released(cluster) -> None:
    with pytest.raises(ClaimInUse):
        cluster.call(release_claim(cluster.env, "db.1"))
    with pytest.raises(ClaimInUse):
        cluster.call(move_claim(cluster.env, "db.1", "w3"))


@pytest.mark.parametrize("name", ["db", "db.3", "db.-1", "web.1", "", f"db.{'1' * 5000}"])
def test_unknown_claim_is_not_found(cluster, name) -> None:
    with pytest.raises(NoSuchClaim):
        cluster.call(release_claim(cluster.env, name))


def test_claims_outlive_scaling_down_and_the_service(machine, cluster) -> None:
    machine.scale(0, number=4, pause_s=5)
    nodes = get_running_nodes(cluster)
    machine.scale(0, number=1, pause_s=5)
    assert get_running_nodes(cluster) == {1: nodes[1]}
    assert list_claims(cluster.env)[1].Reason == "the service was scaled down"
    machine.remove_service(0, pause_s=5)
    assert {claim.State for claim in list_claims(cluster.env)} == {"unused"}
    machine.replace_leader(is_restart=True, pause_s=8)
    machine.set_availability(nodes[1], "pause", pause_s=0)

    deploy(cluster, DATABASE)

    assert get_running_nodes(cluster) == {2: nodes[2]}
    assert get_task(cluster, 1).status.Err.endswith("which is paused")


def test_label_on_a_running_service_binds_slots_to_where_their_data_is(machine) -> None:
    cluster = machine.cluster
    deploy(cluster, replace(DATABASE, Labels={}))
    nodes = get_running_nodes(cluster)
    machine.set_availability(nodes[1], "pause", pause_s=0)

    machine.update(cluster.services[0], DATABASE)
    machine.converge(finishes_rollouts=True)

    assert get_running_nodes(cluster) == nodes
    assert get_task(cluster, 1).service_labels[CLAIMED_VOLUMES_LABEL] == "data-1"


def test_slot_that_never_had_a_container_is_not_bound(machine) -> None:
    cluster = machine.cluster
    for agent in cluster.agents.values():
        agent.rejects_tasks = True

    deploy(cluster, DATABASE)

    assert [claim.Volumes for claim in list_claims(cluster.env) if claim.Volumes] == []
    machine.remove_service(0, pause_s=10)
    assert list_claims(cluster.env) == []


def test_only_the_current_task_has_the_slots_dns_name(machine, cluster) -> None:
    old = get_task(cluster, 2)
    node = cluster.view.nodes.require(old.node_id)

    machine.update_image(0, crashes=False, pause_s=20)

    assert "db-2" in list_dns_names(get_task(cluster, 2), "front", node)
    assert "db-2" not in list_dns_names(cluster.view.tasks.require(old.id), "front", node)
