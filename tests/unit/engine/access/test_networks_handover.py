"""A scope's bridge and containers after the policy hands one of its stacks to another scope."""

import pytest
from msgspec.structs import replace

from engine.containers.scope_bridges import assign_bridges
from skep.api.types.auth.access import AccessScope
from tests.fakes.node_api import POLICY, WEB, NodeApi

ON_BRIDGE = {"HostConfig": {"NetworkMode": "web.bridge"}}


async def set_stacks(api, web, shop):
    scopes = [replace(WEB, Stacks=web), AccessScope(Name="shop", Stacks=shop)]
    api.source.policy = replace(POLICY, Scopes=[*scopes, *POLICY.Scopes[2:]])
    await assign_bridges(api.env)


async def store_as_in_0_3_0(api, owner):
    store = api.env.networks.store
    await store.set_owner(store.get("web.bridge"), owner, "")


@pytest.mark.parametrize("is_from_0_3_0", [False, True])
async def test_bridge_stays_when_the_stack_that_first_used_it_leaves(api, is_from_0_3_0):
    await api.run("alice", "blog-first")
    await api.run("alice", "web-app")
    if is_from_0_3_0:
        await store_as_in_0_3_0(api, "blog")
        await assign_bridges(api.env)

    await set_stacks(api, ["web"], ["shop", "blog"])

    assert "'use network'" in await api.refuse_container("bob", **ON_BRIDGE)
    await api.call("alice", "POST /containers/web-app/restart")
    await api.run("alice", "web-new")
    endpoints = (await api.call("root", "GET /networks/web.bridge"))["Containers"].values()
    assert len({endpoint["IPv4Address"] for endpoint in endpoints}) == 3


@pytest.mark.parametrize("shop", [["shop", "web"], ["web", "shop"]])
async def test_bridge_stays_when_the_stack_in_its_name_leaves(api, shop):
    await api.run("alice", "blog-app")

    await set_stacks(api, ["blog"], shop)

    assert "'use network'" in await api.refuse_container("bob", **ON_BRIDGE)
    await api.call("alice", "POST /containers/blog-app/restart")


async def test_bridge_passes_to_the_scope_that_needs_its_name_once_others_have_left_it(api):
    await api.run("alice", "blog-app")
    await set_stacks(api, ["blog"], ["web", "shop"])
    await api.call("alice", "DELETE /containers/blog-app?force=1")

    await api.run("bob", "web-app")

    assert "'use network'" in await api.refuse_container("alice", **ON_BRIDGE)


async def test_bridge_that_changed_sides_in_0_3_0_returns(api):
    await api.run("alice", "web-app")
    await set_stacks(api, ["web"], ["shop", "blog"])
    await store_as_in_0_3_0(api, "blog")
    await api.daemon.kill()
    restarted = await NodeApi.boot(api.daemon.machine)

    await set_stacks(restarted, ["web"], ["shop", "blog"])

    assert "'use network'" in await restarted.refuse_container("bob", **ON_BRIDGE)
    await restarted.run("alice", "web-new")
    await restarted.daemon.kill()


@pytest.mark.parametrize(("stacks", "owner"), [(["blog", "web"], "blog"), (["web"], "")])
async def test_bridge_of_a_renamed_scope_follows_only_with_all_its_containers(api, stacks, owner):
    await api.run("alice", "blog-app")
    api.source.policy = replace(POLICY, Scopes=[AccessScope(Name="new", Stacks=stacks)], Grants=[])

    await assign_bridges(api.env)

    assert api.env.networks.store.get("web.bridge").stack == owner


EXEC = {"Cmd": ["true"]}


@pytest.mark.parametrize(
    ("route", "body"),
    [
        ("POST /containers/tools/exec", EXEC),
        ("POST /containers/tools/attach?stream=1&stdin=1", None),
        ("GET /containers/tools/archive?path=/d", None),
        ("PUT /containers/tools/archive?path=/d", None),
        ("GET /containers/tools/export", None),
        ("POST /containers/tools/port-forward?port=80", None),
        ("POST /containers/tools/restart", None),
        (
            "POST /containers/create",
            {"Image": "busybox", "HostConfig": {"PidMode": "container:tools"}},
        ),
    ],
)
@pytest.mark.parametrize("kind", ["volume", "network"])
async def test_container_with_an_object_that_left_its_scope_cannot_be_entered(
    api, kind, route, body
):
    await api.call("alice", f"POST /{kind}s/create", {"Name": "blog_x"})
    host_config = {"Binds": ["blog_x:/d"]} if kind == "volume" else {"NetworkMode": "blog_x"}
    await api.run("alice", "tools", HostConfig=host_config)

    await set_stacks(api, ["web"], ["shop", "blog"])

    assert f"'use {kind}' on blog_x" in await api.refuse("alice", route, body)
    await api.call("alice", "DELETE /containers/tools?force=1")


async def test_stopped_container_with_a_volume_that_left_its_scope_does_not_start(api):
    await api.call("alice", "POST /volumes/create", {"Name": "blog_x"})
    await api.create("alice", "tools", HostConfig={"Binds": ["blog_x:/d"]})

    await set_stacks(api, ["web"], ["shop", "blog"])

    assert "'use volume'" in await api.refuse("alice", "POST /containers/tools/start")


async def test_container_that_left_its_scope_can_be_entered_once_it_is_off_the_old_bridge(api):
    await api.run("alice", "blog-app")
    await api.run("alice", "blog-sidecar", HostConfig={"NetworkMode": "container:blog-app"})
    await set_stacks(api, ["web"], ["shop", "blog"])

    for name in ("blog-app", "blog-sidecar"):
        assert "web.bridge" in await api.refuse("bob", f"POST /containers/{name}/exec", EXEC)
    await api.call("root", "POST /networks/web.bridge/disconnect", {"Container": "blog-app"})
    await api.call("bob", "POST /containers/blog-app/exec", EXEC)


async def test_administrators_container_outside_other_scopes_can_still_be_entered(api):
    labels = {"com.docker.compose.project": "web"}
    await api.run("root", "web-old", Labels=labels, HostConfig={"Binds": ["unlabelled:/d"]})

    await api.call("alice", "POST /containers/web-old/exec", EXEC)
