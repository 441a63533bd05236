"""Updates wait while the node with the data has no daemon, since it could not answer new tasks."""

import pytest
from msgspec.structs import replace

from manager.orchestrator.core.dependencies import find_wait
from manager.services.create import create_service
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.tasks import TaskState
from tests.stateful.machine import ClusterMachine
from tests.stateful.specs import KINDS, toggle_reference
from tests.unit.manager.orchestrator.core.world import replicas


def set_level(cluster, level):
    def change(tx):
        (stored,) = tx.clusters
        tx.clusters.update(replace(stored, compatibility_level=level))

    cluster.call(cluster.env.store.update(change))


@pytest.fixture
def machine():
    machine = ClusterMachine()
    machine.cluster.leader.do_hosts_answer = True
    set_level(machine.cluster, CompatibilityLevel.V0_4)
    machine.create_missing_references()
    yield machine
    machine.cluster.close()


def deploy(machine, kind, database_network="front"):
    """Create a database and a service of this kind; return the id of the database's node."""
    cluster = machine.cluster
    database = replace(KINDS["stateful"], Name="zz-db", Mode=replicas(1))
    database = toggle_reference(cluster.view, database, database_network)
    cluster.call(create_service(cluster.env, database))
    machine.create(kind, pause_s=10)
    (task,) = cluster.view.tasks.by(service=cluster.services[1].id)
    return task.node_id


def update_without_daemon(machine, kind, database_network="front"):
    """Update a service while the database's node is cut off; return that node's id."""
    node_id = deploy(machine, kind, database_network)
    machine.cluster.cut_off(node_id, loses_power=False)
    machine.cluster.wait(25)
    machine.update_image(0, crashes=False, pause_s=30)
    return node_id


def has_updated_task(machine):
    view, service = machine.cluster.view, machine.cluster.services[0]
    return any(
        task.spec == service.spec.TaskTemplate and task.status.State is TaskState.RUNNING
        for task in view.tasks.by(service=service.id)
    )


@pytest.mark.slow_cases
@pytest.mark.parametrize("kind", ["plain", "auto-rollback", "canary", "blue-green", "global"])
def test_update_waits_for_the_node_and_then_completes(machine, kind):
    cluster = machine.cluster
    node_id = update_without_daemon(machine, kind)

    assert not has_updated_task(machine)
    assert "to reconnect, since zz-db.1" in find_wait(cluster.view, cluster.services[0]).reason
    machine.check_all()
    cluster.reconnect(node_id)
    cluster.wait(10)
    assert has_updated_task(machine)
    machine.converge(finishes_rollouts=True)


def test_replacement_that_is_still_starting_is_cancelled_without_a_rollback(machine, monkeypatch):
    cluster = machine.cluster
    node_id = deploy(machine, "auto-rollback")
    machine.set_availability(node_id, "pause", pause_s=1)
    with monkeypatch.context() as patch:
        patch.setattr("tests.stateful.agent._START_S", 25)
        machine.update_image(0, crashes=False, pause_s=0.5)
        cluster.cut_off(node_id, loses_power=False)
        cluster.wait(40)
    assert not has_updated_task(machine)

    cluster.reconnect(node_id)
    cluster.wait(60)

    assert cluster.services[0].update_status.State == "completed"


def test_drain_of_the_node_ends_the_wait(machine):
    node_id = update_without_daemon(machine, "plain")

    machine.set_availability(node_id, "drain", pause_s=10)

    assert has_updated_task(machine)


def test_service_on_another_network_is_updated(machine):
    update_without_daemon(machine, "plain", database_network="back")

    assert has_updated_task(machine)


def test_older_compatibility_level_does_not_wait(machine):
    set_level(machine.cluster, CompatibilityLevel.V0_3)

    update_without_daemon(machine, "plain")

    assert has_updated_task(machine)
