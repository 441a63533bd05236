"""The adoption of volumes that exist: by a command, by a new stack, and by newer defaults."""

from __future__ import annotations

import pytest

from manager.orchestrator.claims.adopt import adopt
from manager.orchestrator.claims.operations import ClaimInUse
from manager.services.remove import remove_service
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from tests.stateful.cluster import NODES
from tests.unit.manager.orchestrator.claims.world import (
    app,
    change_node_spec,
    get_homes,
    get_pending_reason,
    list_running_nodes,
    report_volumes,
    volume,
)
from tests.unit.manager.stacks.harness import stack

DATA, UPLOADS = volume("pg"), volume("uploads")
DB = stack(app("db", DATA))


def deploy_old(shop, spec):
    shop.volume_nodes = None
    shop.deploy(spec, Defaults=StackDefaults.V0_3)
    for node_id in NODES:
        report_volumes(shop, node_id)


def test_adopted_volume_keeps_its_service_through_later_deploys(shop) -> None:
    deploy_old(shop, DB)
    (home,) = list_running_nodes(shop, "db")

    claims = shop.call(adopt(shop.env, "shop_db"))
    assert shop.start(DB).IsUnchanged
    change_node_spec(shop, home, Availability="drain")
    shop.wait(25)

    assert [(claim.Name, claim.NodeID, claim.State) for claim in claims] == [
        ("pg", home, "running")
    ]
    assert get_pending_reason(shop, "db").startswith(f"waits for the volume pg on host-{home}")


def test_adoption_brings_a_task_back_from_an_empty_copy(shop) -> None:
    deploy_old(shop, DB)
    (home,) = list_running_nodes(shop, "db")
    change_node_spec(shop, home, Availability="drain")
    shop.wait(25)
    change_node_spec(shop, home, Availability="active")
    (other,) = list_running_nodes(shop, "db")
    with pytest.raises(Conflict, match=rf"host-{other} \(in use now\), host-{home}; name the one"):
        shop.call(adopt(shop.env, "shop_db"))

    shop.call(adopt(shop.env, "shop_db", f"host-{home}"))
    shop.wait(8)

    assert list_running_nodes(shop, "db") == [home]


def test_each_slot_adopts_its_own_volume(shop) -> None:
    deploy_old(shop, stack(app("db", volume("pg-{{.Task.Slot}}"), count=3)))

    shop.call(adopt(shop.env, "shop_db"))

    assert {node_id: {name} for name, node_id in get_homes(shop).items()} == {
        node_id: agent.disk.volumes for node_id, agent in shop.agents.items()
    }


def test_adoption_that_cannot_be_right_changes_nothing(shop) -> None:
    deploy_old(shop, stack(app("db", DATA, on="==host-w1"), app("web")))

    with pytest.raises(Conflict, match="host-w2 has not reported the volume pg; it is on host-w1"):
        shop.call(adopt(shop.env, "shop_db", "w2"))
    with pytest.raises(InvalidArgument, match="writes to no named volume"):
        shop.call(adopt(shop.env, "shop_web"))
    with pytest.raises(NotFound):
        shop.call(adopt(shop.env, "shop_none"))

    assert get_homes(shop) == {}


def test_adoption_does_not_take_a_home_from_a_running_task(shop) -> None:
    shop.deploy(stack(app("db", DATA, on="==host-w1")))
    report_volumes(shop, "w2", "pg")

    with pytest.raises(ClaimInUse):
        shop.call(adopt(shop.env, "shop_db", "w2"))


def test_newer_defaults_give_homes_where_the_tasks_run(shop) -> None:
    deploy_old(shop, DB)
    (home,) = list_running_nodes(shop, "db")
    for node_id in NODES:
        report_volumes(shop, node_id, "pg")

    state = shop.deploy(stack(app("db", DATA, image="v2")), Defaults=StackDefaults.V0_4)

    assert (state, get_homes(shop), list_running_nodes(shop, "db")) == (
        DeployState.DEPLOYED,
        {"pg": home},
        [home],
    )


def test_only_the_switch_to_newer_defaults_warns_of_the_volumes_of_images(shop) -> None:
    def is_warned():
        hazards = shop.plan(DB, Defaults=StackDefaults.V0_4).Hazards
        return any("an image declares a VOLUME" in hazard.Message for hazard in hazards)

    warnings = [is_warned()]
    deploy_old(shop, DB)
    warnings.append(is_warned())
    shop.deploy(DB, Defaults=StackDefaults.V0_4)

    assert [*warnings, is_warned()] == [False, True, False]


def test_newer_defaults_are_refused_while_sharers_run_apart(shop) -> None:
    spec = stack(app("web", UPLOADS), app("worker", UPLOADS))
    deploy_old(shop, stack(app("web", UPLOADS, count=2), app("worker", UPLOADS)))

    errors = shop.plan(spec, Defaults=StackDefaults.V0_4).Errors
    assert "the volume uploads is in use on host-w1, host-w2" in errors[0]
    assert "`skep volume adopt uploads NODE`" in errors[0]

    shop.call(adopt(shop.env, "uploads", "w2"))
    assert shop.deploy(spec, Defaults=StackDefaults.V0_4) is DeployState.DEPLOYED
    assert list_running_nodes(shop, "web") + list_running_nodes(shop, "worker") == ["w2", "w2"]


@pytest.mark.parametrize("is_first_deploy", [True, False])
def test_volume_that_exists_gives_its_node_as_the_home(shop, is_first_deploy) -> None:
    if not is_first_deploy:
        shop.deploy(stack(app("db")))
    report_volumes(shop, "w3", "pg")

    shop.start(stack(app("db", DATA, image="v2")))

    assert get_homes(shop) == {"pg": "w3"}
    assert (shop.settle(), list_running_nodes(shop, "db")) == (DeployState.DEPLOYED, ["w3"])


def test_plan_asks_which_of_several_copies_has_the_data(shop) -> None:
    report_volumes(shop, "w1", "pg")
    report_volumes(shop, "w3", "pg")

    assert "the volume pg exists on host-w" in shop.plan(DB).Errors[0]
    assert shop.plan(stack(app("db", DATA, on="==host-w3"))).Errors == []
    shop.call(adopt(shop.env, "pg", "w3"))
    shop.deploy(DB)

    assert list_running_nodes(shop, "db") == ["w3"]


def test_external_volume_on_shared_storage_gets_no_home(shop) -> None:
    shop.volume_nodes = None
    for node_id in NODES:
        report_volumes(shop, node_id, "uploads", Storage="shared")

    shop.deploy(stack(app("web", UPLOADS, count=3)))

    assert (list_running_nodes(shop, "web"), get_homes(shop)) == ([*NODES], {})


@pytest.mark.parametrize("had_claim", [True, False])
def test_released_volume_is_not_adopted_again(shop, had_claim) -> None:
    if had_claim:
        shop.deploy(stack(app("db", DATA, on="==host-w1")))
        shop.call(remove_service(shop.env, "shop_db"))
        shop.wait(2)
    report_volumes(shop, "w1", "pg")
    change_node_spec(shop, "w1", Availability="drain")
    assert "`skep volume release pg`" in shop.plan(DB).Errors[0]

    shop.release("pg")

    assert get_homes(shop) == {}
    assert shop.deploy(DB) is DeployState.DEPLOYED
    assert [get_homes(shop)["pg"]] == list_running_nodes(shop, "db") != ["w1"]


@pytest.mark.parametrize(("copies", "homes"), [(["w3"], {"pg": "w3"}), (NODES, {})])
def test_volume_that_is_only_read_gets_a_home_if_one_node_has_it(shop, copies, homes) -> None:
    shop.volume_nodes = None
    for node_id in copies:
        report_volumes(shop, node_id, "pg")

    shop.deploy(stack(app("web", volume("pg", ReadOnly=True), count=3)))

    assert (get_homes(shop), {*list_running_nodes(shop, "web")}) == (homes, {*copies})
