"""A database on its way from one server to a group and back, as the client expands its file."""

import asyncio

import pytest
from msgspec.structs import replace

from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import UpdateConfig
from skep.process.times import SECOND_NS
from tests.sim.cluster import faults
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.replication import get_slot
from tests.sim.cluster.scenarios import SINGLE, build_request
from tests.sim.cluster.world import wait_until

DATABASE = "shop_db"
single_servers = pytest.mark.parametrize(
    "single", [SINGLE, SINGLE | {"LABEL": "skep.stateful=true"}]
)
three_nodes = simulated(managers=1, workers=2)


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


def list_successors(cluster):
    return [container.spec.is_successor for _, container in cluster.list_running(DATABASE)]


@pytest.mark.slow
@pytest.mark.parametrize("members_left", [3, 2, 1, 0])
@pytest.mark.parametrize("fault", ["kill", "power-cut"])
@three_nodes
async def test_way_back_releases_the_data_of_a_killed_first_member(cluster, fault, members_left):
    await cluster.update_node(cluster["m1"], Availability="pause")
    await deploy(cluster, **SINGLE)
    await cluster.update_node(cluster["m1"], Availability="active")
    await deploy(cluster)
    members = sorted(cluster.list_running(DATABASE), key=lambda pair: get_slot(pair[1]))
    machine, first = members[0]

    await start_deploy(cluster, **SINGLE)
    async with asyncio.timeout(60):
        while sum(member.is_running for _, member in members) > members_left:  # noqa: ASYNC110 - simulated time
            await asyncio.sleep(0.01)
    if fault == "kill":
        machine.engine.end(first, 137)
    else:
        await faults.cut_power(cluster, machine, 5)

    assert await wait_for_result(cluster) is DeployState.DEPLOYED
    assert list_servers(cluster) == [(machine.name, "shop_rows")]
    assert list_successors(cluster) == [True]


@pytest.mark.slow
@single_servers
@three_nodes
async def test_every_single_server_after_a_group_is_a_successor_and_no_other_task(cluster, single):
    seen = []
    for variables in (single, {}, single, single | {"BEHAVIOR": "A=2"}, {}):
        await deploy(cluster, **variables)
        seen.append(list_successors(cluster))

    assert seen == [[False], [False] * 3, [True], [True], [False] * 3]


@pytest.mark.slow
@three_nodes
async def test_update_that_only_omits_the_group_is_refused(cluster):
    await deploy(cluster, **SINGLE)
    await deploy(cluster)
    service = await cluster.request("GET", f"/services/{DATABASE}")
    target = f"/services/{DATABASE}/update?version={service['Version']['Index']}"
    spec = service["PreviousSpec"]
    labels = {"com.docker.stack.namespace": "shop"}

    with pytest.raises(ApiError, match=r"would end.*`skep stack deploy`.*skep\.failover=false"):
        await cluster.request("POST", target, spec | {"Labels": labels})
    await cluster.request("POST", target, spec | {"Labels": labels | {"skep.failover": "false"}})

    assert await wait_until(lambda: list_successors(cluster) == [True], 120)


@pytest.mark.slow
@pytest.mark.parametrize("has_failover", [True, False])
@three_nodes
async def test_deploy_ends_only_while_its_group_has_a_primary(cluster, has_failover):
    group = cluster.world.groups[DATABASE]
    request = build_request({})
    web = request["Spec"].Services[1]
    request["Spec"].Services[1] = replace(web, UpdateConfig=UpdateConfig(Monitor=40 * SECOND_NS))
    await cluster.request("POST", "/stacks/shop/deploy", request | {"Deadline": 90 * SECOND_NS})
    assert await wait_until(lambda: cluster.list_running("shop_web"), 120)
    [(web_machine, _)] = cluster.list_running("shop_web")
    lost, member = next(
        pair
        for pair in cluster.list_running(DATABASE)
        if pair[0] not in (web_machine, cluster["m1"])
    )
    await make_primary(cluster, get_slot(member))
    await asyncio.sleep(10)

    group.lagging_slots = {1, 2, 3}
    lost.power_off()
    await asyncio.sleep(60)
    assert (await cluster.request("GET", "/stacks/shop"))["Revision"]["State"] == "deploying"
    if has_failover:
        group.lagging_slots.clear()

    expected = DeployState.DEPLOYED if has_failover else DeployState.ROLLED_BACK
    assert await wait_for_result(cluster) is expected
