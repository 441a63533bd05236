"""The state of a cluster after its restore from a repository."""

import pytest
from msgspec.structs import replace

from manager.data.backups.core.records import record_failure
from manager.data.cluster.core.restore import end_operations, give_up_nodes
from manager.data.cluster.core.summary import summarize_state
from manager.data.cluster.routes import replace_former_nodes
from manager.data.operations.core.machine import start_operation
from manager.state.objects.backup import CLUSTER_STATE, backup_record_id
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.volume_operations import find_hold
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.nodes import NodeState
from skep.api.types.tasks import Placement
from tests.stateful.cluster import NODES
from tests.unit.manager.data.backups.world import volume
from tests.unit.manager.orchestrator.claims.world import (
    app,
    change_node_spec,
    get_homes,
    list_running_nodes,
)
from tests.unit.manager.stacks.harness import stack


def dry_run(shop, change):
    return shop.call(shop.env.store.dry_run(change))


def add_node(tx, node_id, template, **labels):
    status = replace(template.status, State=NodeState.READY)
    spec = replace(template.spec, Labels=labels)
    tx.nodes.create(replace(template, id=node_id, spec=spec, status=status))


def test_active_operations_fail_and_hold_no_claims(shop):
    shop.deploy(stack(app("db", volume("pg"))))
    [claim] = shop.view.claims

    def restore(tx):
        start_operation(tx, VolumeOperation(id="m", phase=Phase.FINISHING, claim_ids=[claim.id]))
        end_operations(tx)
        return tx.volume_operations.require("m").phase, find_hold(tx, [claim])

    assert dry_run(shop, restore) == (Phase.FAILED, None)


@pytest.mark.parametrize(("labels", "waits"), [({"schedule": "@yearly"}, True), ({}, False)])
def test_service_without_a_home_waits_if_its_volume_may_have_a_backup(shop, labels, waits):
    shop.deploy(stack(app("db", volume("pg", **labels))), Defaults=StackDefaults.V0_3)
    [node_id] = list_running_nodes(shop, "db")
    assert get_homes(shop) == {}
    for lost_id in NODES:
        shop.cut_off(lost_id, loses_power=True)

    shop.write(give_up_nodes)
    new_id = next(other for other in NODES if other != node_id)
    shop.reconnect(new_id)
    shop.wait(60)

    assert get_homes(shop) == ({"pg": node_id} if waits else {})
    assert shop.agents[new_id].disk.volumes == (set() if waits else {"pg"})


def test_reserved_claim_counts_as_data(shop):
    shop.deploy(stack(app("db", volume("pg"))))
    [claim] = shop.view.claims

    def restore(tx):
        tx.claims.update(replace(claim, volumes=[], reserved=["pg"]))
        give_up_nodes(tx)
        return tx.claims.require(claim.id).volumes

    assert dry_run(shop, restore) == ["pg"]


def test_new_node_takes_the_labels_and_the_place_of_its_namesake_once(shop):
    change_node_spec(shop, "w1", Labels={"zone": "a", "disk": "ssd"})

    def restore(tx):
        former = tx.nodes.require("w1")
        give_up_nodes(tx)
        add_node(tx, "new", former, zone="b")
        counts = [len(replace_former_nodes(tx).Nodes) for _ in range(2)]
        return counts, tx.nodes.require("new").spec.Labels, "w1" in tx.nodes, "w2" in tx.nodes

    assert dry_run(shop, restore) == ([1, 0], {"zone": "b", "disk": "ssd"}, False, True)


@pytest.mark.parametrize("case", ["the former node has returned", "two nodes have its name"])
def test_former_node_is_not_replaced_in_doubt(shop, case):
    def restore(tx):
        former = tx.nodes.require("w1")
        give_up_nodes(tx)
        add_node(tx, "new", former)
        if "returned" in case:
            tx.nodes.update(replace(tx.nodes.require("w1"), status=former.status))
        else:
            add_node(tx, "other", former)
        return replace_former_nodes(tx).Nodes

    assert dry_run(shop, restore) == []


def test_summary_warns_of_a_constraint_on_a_node_id(shop):
    shop.deploy(stack(app("web", Placement=Placement(Constraints=["node.id == w1"]))))

    [warning] = summarize_state(shop.view).Warnings

    assert warning.endswith("--constraint-rm 'node.id == w1' shop_web`")


def test_restored_backup_ends_the_failures_before_it(shop):
    def restore(tx):
        record_failure(tx, CLUSTER_STATE, "", "no answer")
        give_up_nodes(tx)
        return tx.volume_backups.require(backup_record_id(CLUSTER_STATE)).failure

    assert dry_run(shop, restore) is None
