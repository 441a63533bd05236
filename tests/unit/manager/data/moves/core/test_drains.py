"""The leader drains a node after its moves, without a further request."""

import pytest

from manager.data.moves.start import move_volumes
from manager.data.operations.queries import cancel_operation
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import InvalidArgument
from skep.api.types.data.volume_operations import MoveRequest
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.nodes import DrainRequest, NodeAvailability
from skep.process.times import HOUR_NS
from tests.unit.manager.data.moves.world import LOGS, PG, shop
from tests.unit.manager.orchestrator.claims.world import app

__all__ = ["shop"]


def drain(shop, *node_ids):
    request = MoveRequest(FromNodes=[*node_ids], Drain=DrainRequest(Deadline=HOUR_NS))
    return shop.call(move_volumes(shop.env, request))


def list_drained(shop):
    return {n.id for n in shop.view.nodes if n.spec.Availability == NodeAvailability.DRAIN}


def drain_with_two_moves(shop):
    """Return the ids of the moves, in the order of their turns."""
    shop.launch(app("db", PG), app("logger", LOGS))
    if shop.list_nodes("logger") != [shop.old]:
        shop.new = shop.old
        shop.move("logs")
        shop.wait_for(Phase.COMPLETED)
    ids = [move.ID for move in drain(shop, shop.old)]
    return sorted(ids, key=lambda id_: (shop.view.volume_operations.require(id_).sequence, id_))


def test_drain_and_its_deadline_begin_after_the_last_move(shop):
    before = list_drained(shop)
    shop.id, last_id = drain_with_two_moves(shop)
    shop.wait_for(Phase.COMPLETED)
    assert list_drained(shop) == before

    shop.id = last_id
    shop.wait_for(Phase.COMPLETED)

    started = shop.view.nodes.require(shop.old).drain
    assert list_drained(shop) == before | {shop.old}
    assert started.deadline_ns == started.started_ns + HOUR_NS


def test_failed_move_calls_off_the_drain_although_the_last_move_completes(shop):
    first_id, shop.id = drain_with_two_moves(shop)

    shop.call(cancel_operation(shop.env, first_id))
    shop.wait_for(Phase.COMPLETED)

    assert shop.old not in list_drained(shop)


def test_drain_joins_a_move_in_progress(shop):
    shop.launch()
    shop.move()

    (move,) = drain(shop, shop.old)
    shop.wait_for(Phase.COMPLETED)

    assert (move.ID, move.Drains) == (shop.id, [move.SourceNode])
    assert shop.old in list_drained(shop)


def test_node_without_data_is_drained_at_once(shop):
    shop.launch()

    assert drain(shop, shop.new) == []
    assert shop.new in list_drained(shop)


@pytest.mark.parametrize(
    "request_",
    [
        MoveRequest(Volumes=["pg"], Drain=DrainRequest()),
        MoveRequest(FromNodes=["any"], Drain=DrainRequest(Deadline=-1)),
    ],
)
def test_invalid_drain_is_refused(shop, request_):
    with pytest.raises(InvalidArgument, match="drain"):
        shop.call(move_volumes(shop.env, request_))


def test_older_level_leaves_the_drain_to_the_client(shop):
    shop.set_level(CompatibilityLevel.V0_4)
    before = list_drained(shop)

    for move_id in drain_with_two_moves(shop):
        shop.id = move_id
        assert shop.operation.drains == {}
        shop.wait_for(Phase.COMPLETED)

    assert list_drained(shop) == before
