"""A database on its way from one server to a group and back, as the client expands its file."""

import asyncio
import io
from pathlib import Path

import pytest

from skep.api.types.stacks import DeployState, StackDefaults, StackSettings
from skep.client.compose.load import load_stack
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.replication import get_slot

DATABASE = "shop_db"
_FILE = b"""
name: shop
services:
  db:
    image: postgres:17
    environment: ["${BEHAVIOR:-A=1}"]
    volumes: ["rows:/var/lib/postgresql/data"]
    x-skep: {database: postgres, failover: "${FAILOVER:-true}"}
    deploy: {labels: ["${LABEL:-a=1}"]}
  web:
    image: ${WEB:-web:1}
    depends_on: {db: {condition: service_healthy}}
volumes:
  rows:
"""
SINGLE = {"FAILOVER": "false"}
single_servers = pytest.mark.parametrize(
    "single", [SINGLE, SINGLE | {"LABEL": "skep.stateful=true"}]
)
three_nodes = simulated(managers=1, workers=2)


def build_request(variables):
    settings = StackSettings(Defaults=StackDefaults.V0_5, IsNew=True)
    options = {"cwd": Path("/"), "stdin": io.BytesIO(_FILE), "fetch_settings": lambda _: settings}
    return {"Spec": load_stack(["-"], None, variables, **options).spec}


async def plan(cluster, **variables):
    return await cluster.request("POST", "/stacks/shop/plan", build_request(variables))


async def start_deploy(cluster, **variables):
    await cluster.request("POST", "/stacks/shop/deploy", build_request(variables))


async def deploy(cluster, **variables):
    await start_deploy(cluster, **variables)
    return await wait_for_result(cluster)


async def wait_for_result(cluster):
    for _ in range(60):
        await asyncio.sleep(3)
        stack = await cluster.request("GET", "/stacks/shop")
        if (state := DeployState(stack["Revision"]["State"])).is_final:
            return state
    raise AssertionError(stack)


async def make_primary(cluster, slot):
    group = cluster.world.groups[DATABASE]
    for _ in range(60):
        if group.switch_over(slot) or (group.primary and get_slot(group.primary) == slot):
            return await asyncio.sleep(5)
        await asyncio.sleep(1)
    raise AssertionError(f"slot {slot} is no synced standby")


def list_servers(cluster):
    """Return the machine and the data volume of each server, in slot order."""
    running = sorted(cluster.list_running(DATABASE), key=lambda pair: get_slot(pair[1]))
    return [(machine.name, container.volumes[0]) for machine, container in running]


def list_generations(cluster):
    containers = [container for _, container in cluster.list_running(DATABASE)]
    return [int(c.variables.get("SKEP_GROUP_GENERATION", 0)) for c in containers]


async def list_homes(cluster):
    return [claim["Name"] for claim in await cluster.request("GET", "/cluster/claims")]


@three_nodes
async def test_existing_database_becomes_the_first_member_with_only_a_downtime(cluster):
    await deploy(cluster, **SINGLE)
    (server,) = list_servers(cluster)

    planned = await plan(cluster)
    state = await deploy(cluster)

    assert [(h["Kind"], h.get("Name", "")) for h in planned["Hazards"]] == [("downtime", "")]
    assert (planned["Warnings"], state) == ([], DeployState.DEPLOYED)
    machines, volumes = zip(*list_servers(cluster), strict=True)
    assert (machines[0], len(set(machines))) == (server[0], 3)
    assert volumes == ("shop_rows", "shop_rows-2", "shop_rows-3")
    unchanged = await plan(cluster)
    assert (unchanged["Changes"], unchanged["Hazards"]) == ([], [])


@three_nodes
async def test_two_active_nodes_are_refused_with_the_reason(cluster):
    await cluster.update_node(cluster["w2"], Availability="drain")

    with pytest.raises(ApiError, match=r"failover needs 3 nodes.* only m1 and w1 can run a member"):
        await start_deploy(cluster)


@pytest.mark.slow
@three_nodes
async def test_other_service_is_deployed_while_a_members_node_is_down(cluster):
    assert await deploy(cluster) is DeployState.DEPLOYED
    cluster["w1"].power_off()
    await asyncio.sleep(40)

    assert await deploy(cluster, WEB="web:2") is DeployState.DEPLOYED


@pytest.mark.slow
@pytest.mark.parametrize("way", ["deploy", "rollback", "immediate", "automatic"])
@three_nodes
async def test_way_back_hands_over_to_the_first_member(cluster, way):
    await deploy(cluster, **SINGLE)
    before = list_servers(cluster)
    if way == "automatic":
        await start_deploy(cluster, WEB="crashing")
    else:
        await deploy(cluster)
    await make_primary(cluster, 3)
    group = cluster.world.groups[DATABASE]
    group.switchovers = 0

    if way == "deploy":
        assert [h["Kind"] for h in (await plan(cluster, **SINGLE))["Hazards"]] == ["downtime"]
        await start_deploy(cluster, **SINGLE)
    elif way != "automatic":
        await cluster.request("POST", "/stacks/shop/rollback", {"Immediate": way == "immediate"})
    state = await wait_for_result(cluster)

    assert state is (DeployState.ROLLED_BACK if way == "automatic" else DeployState.DEPLOYED)
    assert group.switchovers == 1
    assert (list_servers(cluster), await list_homes(cluster)) == (before, ["shop_rows"])


@pytest.mark.slow
@three_nodes
async def test_group_that_never_forms_returns_to_the_single_server(cluster):
    await deploy(cluster, **SINGLE)
    before = list_servers(cluster)

    state = await deploy(cluster, BEHAVIOR="EXITS_AFTER=1")

    assert (state, list_servers(cluster)) == (DeployState.ROLLED_BACK, before)


@pytest.mark.slow
@single_servers
@three_nodes
async def test_rollback_to_an_ended_group_starts_a_new_generation(cluster, single):
    await deploy(cluster)
    first = list_generations(cluster)
    await deploy(cluster, **single)
    (server,) = list_servers(cluster)

    await cluster.request("POST", "/stacks/shop/rollback", {})

    assert await wait_for_result(cluster) is DeployState.DEPLOYED
    second = list_generations(cluster)
    assert (first, second, list_servers(cluster)[0]) == ([0] * 3, [second[0]] * 3, server)
    assert second[0] > 0


@pytest.mark.slow
@single_servers
@three_nodes
async def test_removed_group_leaves_no_standbys_data_to_a_single_server(cluster, single):
    await deploy(cluster)
    await make_primary(cluster, 2)
    members = list_servers(cluster)
    await cluster.request("DELETE", f"/services/{DATABASE}")
    await asyncio.sleep(10)

    with pytest.raises(ApiError, match=r"shop_db\.1 was last a standby"):
        await start_deploy(cluster, **single)
    await cluster.request("POST", "/services/create", build_request(single)["Spec"].Services[0])
    await asyncio.sleep(10)
    assert list_servers(cluster) == []

    assert await deploy(cluster) is DeployState.DEPLOYED
    assert (list_servers(cluster), list_generations(cluster)) == (members, [0] * 3)
