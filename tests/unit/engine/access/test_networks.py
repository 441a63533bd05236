"""A restricted user's requests about a node's networks, and the networks of containers."""

import pytest

from tests.fakes.cluster import FakeAttachments
from tests.fakes.node_api import NodeApi
from tests.support.waiting import run_ready_tasks

CREATE = "POST /networks/create"


async def create_networks(api):
    for user, name in (("alice", "front"), ("bob", "billing"), ("root", "proxy"), ("root", "ops")):
        await api.call(user, CREATE, {"Name": name})


def on_network(name, **settings):
    return {
        "HostConfig": {"NetworkMode": name},
        "NetworkingConfig": {"EndpointsConfig": {name: settings}},
    }


def list_networks(api, container_id):
    return [
        endpoint.network_name for endpoint in api.env.networks.store.sandbox(container_id).endpoints
    ]


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"Driver": "macvlan"}, "host-networking"),
        ({"IPAM": {"Config": [{"Subnet": "192.0.2.0/24"}]}}, "host-networking"),
        ({"Options": {"com.docker.network.bridge.name": "docker0"}}, "host-networking"),
        ({"ConfigFrom": {"Network": "template"}}, "host-networking"),
        ({"Options": {"unknown": "1"}}, "role admin"),
        ({"Name": "docker_gwbridge"}, "role admin"),
        ({"Name": "proxy"}, "lists proxy"),
        ({"Labels": {"com.docker.compose.project": "myapp"}}, "name the Compose project"),
        ({"Name": "shop.bridge"}, "in the stack shop"),
    ],
)
async def test_network_is_refused(api, fields, reason):
    assert reason in await api.refuse("alice", CREATE, {"Name": "front", **fields})


async def test_name_of_hex_digits_is_refused_only_if_it_could_hide_an_id(api):
    await create_networks(api)
    network_id = api.env.networks.store.get("billing").id

    await api.call("alice", CREATE, {"Name": "baf5e9049f15"})

    for name in (network_id[:12], "f" * 64):
        assert "looks like an id" in await api.refuse("alice", CREATE, {"Name": name})


async def test_scope_sees_its_own_listed_and_predefined_networks(api):
    await create_networks(api)

    names = {row["Name"] for row in await api.call("vera", "GET /networks")}

    assert names == {"front", "proxy", "bridge", "host", "none"}
    await api.refuse("vera", "GET /networks/billing")


async def test_inspect_hides_other_scopes_containers(api):
    await create_networks(api)
    own_id = await api.run("alice", "web-app", **on_network("proxy"))
    await api.run("root", "traefik", **on_network("proxy"))

    assert list((await api.call("alice", "GET /networks/proxy"))["Containers"]) == [own_id]
    assert "traefik" not in str(await api.call("alice", "GET /v1.27/networks"))


async def test_remove_and_prune_reach_only_the_scopes_own_networks(api):
    await create_networks(api)

    for name in ("billing", "proxy", "ops"):
        await api.refuse("alice", f"DELETE /networks/{name}")

    assert (await api.call("alice", "POST /networks/prune"))["NetworksDeleted"] == ["front"]


async def test_container_uses_only_the_scopes_networks(api):
    await create_networks(api)
    app_id = await api.run("alice", "app")
    await api.run("bob", "db")
    billing_id = api.env.networks.store.get("billing").id

    for ref in ("billing", billing_id, billing_id[:12], "ops"):
        assert "'use network'" in await api.refuse_container("erin", **on_network(ref))
    for ref in ("billing", "bridge"):
        await api.refuse("erin", f"POST /networks/{ref}/connect", {"Container": "app"})
    for route in ("POST /networks/front/connect", "POST /networks/shop.bridge/disconnect"):
        await api.refuse("erin", route, {"Container": "db"})
    await api.call("alice", "POST /networks/front/connect", {"Container": "app"})
    await api.call("alice", "POST /networks/web.bridge/disconnect", {"Container": "app"})
    assert list_networks(api, app_id) == ["front"]


async def test_each_scope_has_its_own_default_bridge(api):
    ids = [await api.run(user, user) for user in ("alice", "erin", "bob", "root")]

    networks = [list_networks(api, container_id) for container_id in ids]

    assert networks == [["web.bridge"], ["web.bridge"], ["shop.bridge"], ["bridge"]]


@pytest.mark.parametrize("mode", ["bridge", "web.bridge"])
async def test_container_on_its_scopes_bridge_shows_the_requested_network_mode(api, mode):
    await api.run("alice", "first")
    await api.run("alice", "app", HostConfig={"NetworkMode": mode})

    inspected = await api.call("alice", "GET /containers/app/json")
    rows = {row["Id"]: row for row in await api.call("alice", "GET /containers/json")}

    assert list(inspected["NetworkSettings"]["Networks"]) == ["web.bridge"]
    assert inspected["HostConfig"]["NetworkMode"] == mode
    assert rows[inspected["Id"]]["HostConfig"]["NetworkMode"] == mode


async def test_link_on_the_default_bridge_is_only_a_name(api):
    await api.run("bob", "db", Env=["PASSWORD=hunter2"])

    app_id = await api.run("alice", "app", HostConfig={"Links": ["db:sql"]})

    assert "hunter2" not in str(api.daemon.bundles.specs[app_id])
    bridge_id = api.env.networks.store.get("web.bridge").id
    assert api.env.networks.store.view(app_id).links == {(bridge_id, "sql"): "db"}
    assert "Links" in await api.refuse_container("carol", HostConfig={"Links": ["db:sql"]})


@pytest.mark.parametrize(
    "settings",
    [
        {"Aliases": ["db"]},
        {"Aliases": ["shop_db"]},
        {"Aliases": ["web.example.com"]},
        {"Aliases": ["tasks.shop_db"]},
        {"Aliases": ["api.example.com"]},
        {"MacAddress": "02:00:00:00:00:01"},
        {"IPAMConfig": {"LinkLocalIPs": ["169.254.0.9"]}},
    ],
)
async def test_shared_network_allows_no_foreign_names_or_addresses(api, settings):
    await create_networks(api)

    assert "shared network" in await api.refuse_container(
        "alice", **on_network("proxy", **settings)
    )
    await api.create("alice", "app", **on_network("front", **settings))


async def test_container_needs_a_reserved_or_generated_name_on_a_shared_network(api):
    await create_networks(api)
    await api.run("alice", "cache")
    for name in ("", "web-app", "0123456789ab_web-app"):
        await api.run("alice", name, **on_network("proxy", Aliases=["blog_api"]))

    reasons = [
        await api.refuse_container("alice", "db", **on_network("proxy")),
        await api.refuse_container("alice", Hostname="db", **on_network("proxy")),
        await api.refuse("alice", "POST /containers/web-app/rename?name=db"),
        await api.refuse("alice", "POST /networks/proxy/connect", {"Container": "cache"}),
    ]

    assert [reason for reason in reasons if "begin it with web_" not in reason] == []


async def test_short_name_of_a_compose_service_resolves_only_on_own_networks(api):
    await create_networks(api)
    labels, settings = {"com.docker.compose.service": "db"}, {"Aliases": ["db"]}

    for name, first, second in (("web-db-1", "proxy", "front"), ("web-db-2", "front", "proxy")):
        db_id = await api.run("alice", name, Labels=labels, **on_network(first, **settings))
        body = {"Container": name, "EndpointConfig": settings}
        await api.call("alice", f"POST /networks/{second}/connect", body)

        endpoints = api.env.store.get(db_id).endpoints
        assert [name for name in endpoints if "db" in endpoints[name].DNSNames] == ["front"]


async def test_start_refuses_a_network_whose_name_has_passed_to_another_scope(api):
    await api.call("alice", CREATE, {"Name": "front"})
    await api.create("alice", "app", **on_network("front"))
    await api.call("alice", "DELETE /networks/front")
    await api.call("bob", CREATE, {"Name": "front"})

    assert "'use network'" in await api.refuse("alice", "POST /containers/app/start")


async def test_restart_policy_waits_for_the_policy_and_is_confined(api):
    await api.call("alice", CREATE, {"Name": "front"})
    host_config = {"NetworkMode": "front", "RestartPolicy": {"Name": "always"}}
    app_id = await api.run("alice", "app", HostConfig=host_config)
    await api.call("alice", "POST /containers/app/stop")
    await run_ready_tasks()
    await api.call("alice", "DELETE /networks/front")
    await api.call("bob", CREATE, {"Name": "front"})
    await api.daemon.kill()

    restarted = await NodeApi.boot(api.daemon.machine)
    await run_ready_tasks()

    assert "'use network'" in restarted.env.store.get(app_id).state.error
    await restarted.daemon.kill()


async def test_start_refuses_an_overlay_that_the_node_did_not_know(api):
    api.daemon.overlay.state.attachments = attachments = FakeAttachments(api.daemon)
    app_id = await api.create("alice", "app", **on_network("shop_net"))

    assert "'use network'" in await api.refuse("alice", "POST /containers/app/start")
    assert (api.env.networks.store.sandbox(app_id), attachments.detach_count) == (None, 1)
