"""The single servers that follow a replication group."""

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import get_task_consumer
from manager.orchestrator.claims.core.groups import is_successor
from tests.stateful.invariants import live_tasks
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import stack


def test_server_is_a_successor_only_if_a_group_has_had_its_data(shop):
    shop.deploy(stack(app("db", volume("pg"))))
    (task,), (claim,) = live_tasks(shop.view, shop.get("db")), shop.view.claims
    consumer = get_task_consumer(shop.view, task)
    assert not is_successor(shop.view, consumer)

    shop.call(shop.leader.store.update(lambda tx: tx.claims.update(replace(claim, generation=1))))

    assert is_successor(shop.view, consumer)
