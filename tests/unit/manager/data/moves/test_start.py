"""Which volumes move together, where they go, and which moves are refused."""

from __future__ import annotations

import pytest

from manager.data.moves.start import move_volumes
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.containers import Mount
from skep.api.types.data.volume_operations import MoveRequest
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.services import GlobalService, ServiceMode
from skep.api.types.tasks import Placement
from tests.stateful.cluster import NODES
from tests.unit.manager.orchestrator.claims.world import (
    app,
    change_node_spec,
    get_homes,
    list_running_nodes,
    report_volumes,
    volume,
)
from tests.unit.manager.stacks.harness import Shop, stack

PG, UPLOADS, LOGS = volume("pg"), volume("uploads", "/uploads"), volume("logs", "/logs")


@pytest.fixture
def shop():
    shop = Shop()
    yield shop
    shop.close()


def deploy(shop, *services, **options):
    """Deploy the services; return the node of the first, and another node."""
    shop.deploy(stack(*services), **options)
    for node_id in NODES:
        report_volumes(shop, node_id)
    home = list_running_nodes(shop, services[0].Name.removeprefix("shop_"))[0]
    return home, next(node_id for node_id in NODES if node_id != home)


def plan(shop, *volumes, **fields):
    return shop.call(move_volumes(shop.env, MoveRequest(Volumes=[*volumes], DryRun=True, **fields)))


def test_volumes_that_services_share_move_together(shop) -> None:
    services = app("web", UPLOADS), app("worker", UPLOADS, LOGS), app("cron", LOGS), app("db", PG)
    _, other = deploy(shop, *services)

    (move,) = plan(shop, "uploads", "logs", Node=other)

    assert move.Volumes == ["uploads", "logs"]
    assert move.Services == ["shop_cron", "shop_web", "shop_worker"]


def test_slot_moves_without_the_other_slots(shop) -> None:
    deploy(shop, app("db", volume("pg-{{.Task.Slot}}"), count=2))

    (move,) = plan(shop, "pg-2")

    assert (move.Volumes, move.SourceNode) == (["pg-2"], f"host-{get_homes(shop)['pg-2']}")


def test_slot_needs_room_only_for_itself(shop) -> None:
    spread = Placement(MaxReplicas=1)
    deploy(shop, app("db", volume("pg-{{.Task.Slot}}"), count=2, Placement=spread))
    (free,) = {*NODES} - {*list_running_nodes(shop, "db")}

    assert [move.TargetNode for move in plan(shop, "pg-1")] == [f"host-{free}"]
    with pytest.raises(Conflict, match="has no room for the tasks of shop_db"):
        plan(shop, "pg-1", Node=get_homes(shop)["pg-2"])


def test_volume_on_a_node_of_an_older_release_is_found_and_refused(shop) -> None:
    shop.deploy(stack(app("db", PG)), Defaults=StackDefaults.V0_3)
    (home,) = list_running_nodes(shop, "db")
    shop.agents[home].wire_version = 2
    shop.agents[home].connect(shop.leader)
    shop.wait(1)

    with pytest.raises(Conflict, match=f"host-{home} runs a release before 0.4.0"):
        plan(shop, "pg")


def test_cache_stays_behind(shop) -> None:
    _, other = deploy(shop, app("db", PG, volume("tmp", "/cache", use="cache")))

    assert [move.Volumes for move in plan(shop, "pg", Node=other)] == [["pg"]]


def test_dry_run_stores_nothing(shop) -> None:
    _, other = deploy(shop, app("db", PG), Defaults=StackDefaults.V0_3)

    assert len(plan(shop, "pg", Node=other)) == 1
    assert (get_homes(shop), [*shop.view.volume_operations]) == ({}, [])


def test_move_to_the_home_does_nothing(shop) -> None:
    home, _ = deploy(shop, app("db", PG))

    assert plan(shop, "pg", Node=home) == []


@pytest.mark.parametrize("defaults", [StackDefaults.V0_3, StackDefaults.V0_4])
def test_drain_moves_volumes_with_or_without_a_home_past_other_drained_nodes(shop, defaults):
    home, other = deploy(shop, app("db", PG), Defaults=defaults)

    (move,) = plan(shop, FromNodes=[home, other])

    assert move.Volumes == ["pg"]
    assert move.TargetNode not in (f"host-{home}", f"host-{other}")


def test_node_that_the_constraints_exclude_is_refused(shop) -> None:
    _, other = deploy(shop, app("db", PG, on="==host-w1"))

    with pytest.raises(Conflict, match=f"host-{other} does not meet the constraints of shop_db"):
        plan(shop, "pg", Node=other)


def test_drained_node_is_refused(shop) -> None:
    _, other = deploy(shop, app("db", PG))
    change_node_spec(shop, other, Availability="drain")

    with pytest.raises(Conflict, match=f"cannot move pg: host-{other} takes no tasks until"):
        plan(shop, "pg", Node=other)


def test_volume_is_not_separated_from_a_folder(shop) -> None:
    _, other = deploy(shop, app("db", PG, Mount(Type="bind", Source="/srv/wal", Target="/wal")))

    with pytest.raises(Conflict, match="also keep data in the folder /srv/wal"):
        plan(shop, "pg", Node=other)


def test_volume_of_a_global_service_is_refused(shop) -> None:
    shipper = app("shipper", PG, mode=ServiceMode(Global=GlobalService()))
    deploy(shop, app("db", PG), shipper)

    with pytest.raises(Conflict, match="shop_shipper mounts pg, and would not follow it"):
        plan(shop, "pg")


def test_volume_on_several_nodes_must_be_adopted_first(shop) -> None:
    _, other = deploy(shop, app("db", PG), Defaults=StackDefaults.V0_3)
    report_volumes(shop, other, "pg")

    with pytest.raises(Conflict, match="`skep volume adopt pg NODE`"):
        plan(shop, "pg", Node=other)


def test_unknown_volume_and_empty_request_are_refused(shop) -> None:
    with pytest.raises(NotFound, match="volume nothing not found"):
        plan(shop, "nothing")
    with pytest.raises(InvalidArgument):
        plan(shop)
