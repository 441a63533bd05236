"""The homes of volumes under an access policy."""

from __future__ import annotations

import pytest

from manager.orchestrator.claims.adopt import adopt
from manager.orchestrator.claims.operations import list_claims, move_claim, release_claim
from manager.services.volumes import describe_volumes
from skep.api.errors import NotFound
from skep.api.types.deploys.stacks import DeployState
from tests.unit.manager.access.admission.harness import IN_SHOP, mount, refused, task
from tests.unit.manager.inventory.world import change_node, get_nodes, report

DATA = mount("volume", "shop_data", VolumeOptions=IN_SHOP)


def deploy(teams, *changes):
    services = (teams.build(f"shop_{name}", DATA, *changes) for name in ("web", "worker"))
    teams.start_as("alice", *services)
    assert teams.settle() is DeployState.DEPLOYED


def get_homes(teams):
    return [(claim.Name, claim.NodeID) for claim in list_claims(teams.env)]


def test_deployers_stack_adopts_its_scopes_copy_and_ignores_that_of_another(teams):
    report(teams, "w2", "shop_data", Owner="blog")
    report(teams, "w3", "shop_data", Owner="shop")
    teams.agents["w3"].disk.volumes.add("shop_data")

    deploy(teams)

    assert get_homes(teams) == [("shop_data", "w3")]


def test_only_the_scope_moves_and_releases_its_claim(teams):
    deploy(teams)
    ((_, home),) = get_homes(teams)
    change_node(teams, home, Availability="drain")
    teams.wait(30)

    with refused("claim"):
        teams.call(release_claim(teams.env_of("bob"), "shop_data"))
    with refused("claim"):
        teams.call(move_claim(teams.env_of("bob"), "shop_data", "m1"))
    teams.call(release_claim(teams.env_of("alice"), "shop_data"))
    teams.wait(10)

    assert get_nodes(teams, "shop_web") == get_nodes(teams, "shop_worker") != {1: home}


def test_only_the_scope_adopts_its_volume(teams):
    teams.create(
        "alice", "shop_db", IN_SHOP, DATA, task(Placement={"Constraints": ["node.id==w1"]})
    )
    teams.wait(2)
    report(teams, "w1", "shop_data", Owner="shop")

    for name in ("shop_db", "shop_data"):
        with pytest.raises(NotFound):
            teams.call(adopt(teams.env_of("bob"), name))
    teams.call(adopt(teams.env_of("alice"), "shop_db"))

    assert get_homes(teams) == [("shop_data", "w1")]


@pytest.mark.parametrize(("user", "owner"), [("alice", "shop"), ("root", "")])
@pytest.mark.parametrize("adopted", ["data", "blog_db"])
def test_another_scopes_volume_with_the_same_name_leads_no_service_away(
    teams, user, owner, adopted
):
    data = mount("volume", "data")
    teams.create(user, "db", data)
    teams.wait(2)
    home = get_nodes(teams)
    other = min({"w1", "w2"} - {home[1]})
    report(teams, home[1], "data", Owner=owner)
    teams.create("bob", "blog_db", data, task(Placement={"Constraints": [f"node.id=={other}"]}))
    teams.wait(2)
    report(teams, other, "data", Owner="blog")

    teams.call(adopt(teams.env_of("bob"), adopted))
    teams.change(user, "db", task(ForceUpdate=1))
    teams.wait(30)

    assert (get_homes(teams), get_nodes(teams)) == ([("data", other)], home)
    for name in ("db", "blog_db"):
        assert describe_volumes(teams.view, teams.find(name)).Volumes[0].NodeCount == 1


def test_administrators_service_follows_a_volume_whose_name_the_scope_reserves(teams):
    deploy(teams)
    ((_, home),) = get_homes(teams)

    reader = mount("volume", "shop_data", VolumeOptions=IN_SHOP, ReadOnly=True)
    teams.create("root", "backup", reader)
    teams.create("root", "writer", DATA)
    teams.wait(5)

    assert get_nodes(teams, "backup") == {1: home}
    assert get_nodes(teams, "writer") == {}
