"""The tasks and the configuration that Traefik gets."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.state.objects.rollout import RolloutState
from skep.api.types.tasks import READY_PORT_LABEL
from tests.fakes.manager_app import ManagerApp
from tests.unit.manager.dispatcher.overlay_harness import on_net, overlay_harness
from tests.unit.manager.rollouts.harness import send_command, wait_for_state

ROUTER = "traefik.http.routers.shop."
BALANCER = "traefik.http.services.shop.loadbalancer."
ROUTED = {f"{ROUTER}rule": "Host(`a`)", f"{ROUTER}service": "web@http"}
PORT = {"skep.http.port": "80"}


async def start(harness, labels, replicas=2):
    service_id = await harness.cluster.create(replace(on_net(replicas), Labels=labels))
    await harness.cluster.settle(lambda: len(harness.cluster.running(service_id)) == replicas)
    return service_id


async def pause_rollout(harness, steps, labels):
    labels = {**labels, "skep.rollout.strategy": "canary", "skep.rollout.steps": steps}
    service_id = await start(harness, labels)
    spec = harness.cluster.service(service_id).spec
    forced = replace(spec.TaskTemplate, ForceUpdate=1)
    await harness.cluster.change(service_id, replace(spec, TaskTemplate=forced))
    await wait_for_state(harness.cluster, service_id, RolloutState.PAUSED)
    return service_id


async def configuration(harness):
    return (await ManagerApp(harness.cluster.cluster).get("/cluster/traefik")).get("http")


async def listed_versions(harness, user_agent):
    _, tasks = await ManagerApp(harness.cluster.cluster).request(
        "GET", "/tasks", user_agent=user_agent
    )
    return sorted(task["Spec"]["ForceUpdate"] for task in tasks)


async def test_side_without_traffic_is_hidden_only_from_traefik():
    async with overlay_harness() as harness:
        service_id = await pause_rollout(harness, "0:pause,100", {})
        assert await listed_versions(harness, "Traefik 3.7.1") == [0, 0]
        assert await listed_versions(harness, "Prometheus/2.53") == [0, 0, 1]

        await send_command(harness.cluster, service_id, RolloutCommand.PROMOTE)
        await wait_for_state(harness.cluster, service_id, RolloutState.BAKING)

        assert await listed_versions(harness, "Traefik 2.11.2") == [1, 1]
        assert await listed_versions(harness, "Docker-Client/28.2") == [0, 0, 1, 1]


@pytest.mark.parametrize(("lbswarm", "expected"), [("false", "8080"), ("true", None)])
async def test_task_waits_for_the_port_to_which_traefik_sends(lbswarm, expected):
    async with overlay_harness() as harness:
        labels = {f"{BALANCER}server.port": "8080", "traefik.swarm.lbswarm": lbswarm}
        (task,) = harness.cluster.running(await start(harness, labels, replicas=1))

        assert task.service_labels.get(READY_PORT_LABEL) == expected


@pytest.mark.parametrize("labels", [{}, ROUTED, {f"{BALANCER}server.port": "80\n"}])
async def test_service_without_a_port_is_left_out(labels):
    async with overlay_harness() as harness:
        await start(harness, labels)

        assert await configuration(harness) is None


async def test_service_has_its_tasks_and_the_valid_options():
    options = {
        "server.Port": "8443", "server.scheme": "https", "serversTransport": "insecure",
        "sticky.cookie.secure": "true", "sticky.cookie.name": "a\x7f", "unknown": "x",
    }  # fmt: skip
    async with overlay_harness() as harness:
        labels = PORT | {BALANCER + name: value for name, value in options.items()}
        (task,) = harness.cluster.running(await start(harness, labels, replicas=1))
        address = task.networks[0].addresses[0].partition("/")[0]

        assert (await configuration(harness))["services"]["web"]["loadBalancer"] == {
            "servers": [{"url": f"https://{address}:8443"}],
            "passHostHeader": True,
            "serversTransport": "insecure@swarm",
            "sticky": {"cookie": {"name": "skep-task-web", "secure": True}},
        }


async def test_each_of_several_ports_is_a_service():
    labels = {f"traefik.http.services.{name}.loadbalancer.server.port": "80" for name in "ab"}
    async with overlay_harness() as harness:
        await start(harness, labels, replicas=0)

        assert (await configuration(harness))["services"].keys() == {"web.a", "web.b"}


@pytest.mark.parametrize(
    ("steps", "expected"),
    [("7:pause", {"web.stable": 93, "web.canary": 7}), ("0:pause", {"web.stable": 100})],
)
async def test_sides_with_traffic_are_weighted_by_the_share(steps, expected):
    async with overlay_harness() as harness:
        await pause_rollout(harness, steps, PORT)

        sides = (await configuration(harness))["services"]["web"]["weighted"]["services"]

        assert {side["name"]: side["weight"] for side in sides} == expected


async def test_canary_router_keeps_middlewares_tls_and_priority_of_the_original():
    options = {"entrypoints": "a, b", "middlewares": "login,limit@file", "tls.options": "mutual"}
    options |= {"tls": "true", "tls.certresolver": "acme", "tls.domains[0].main": "a"}
    labels = {**PORT, **ROUTED, "skep.rollout.header": 'X-Beta=a"b'}
    async with overlay_harness() as harness:
        await pause_rollout(
            harness, "0:pause", labels | {ROUTER + k: v for k, v in options.items()}
        )

        assert (await configuration(harness))["routers"] == {
            "web.shop": {
                "rule": r'(Host(`a`)) && (HeaderRegexp("X-Beta", "^a\"b$"))',
                "priority": len("Host(`a`)") + 1,
                "entryPoints": ["a", "b"],
                "middlewares": ["login@swarm", "limit@file"],
                "tls": {"options": "mutual@swarm"},
                "service": "web.canary",
            }
        }


@pytest.mark.parametrize("option", [{"parentrefs": "login"}, {"middlewares": "log in"}])
async def test_router_with_an_unsupported_option_is_not_copied(option):
    labels = {**PORT, **ROUTED, "skep.rollout.header": "X-Beta"}
    async with overlay_harness() as harness:
        await pause_rollout(harness, "0:pause", labels | {ROUTER + k: v for k, v in option.items()})

        assert "routers" not in await configuration(harness)


async def test_extra_port_is_a_service_of_its_own_with_the_same_share_and_stickiness():
    async with overlay_harness() as harness:
        labels = {"skep.http.port": "80,81", "skep.http.sticky": "true"}
        await pause_rollout(harness, "7:pause,100", labels)

        services = (await configuration(harness))["services"]

    for name, port in (("web", ":80"), ("web.81", ":81")):
        assert services[name]["weighted"]["services"][1] == {"name": f"{name}.canary", "weight": 7}
        balancer = services[f"{name}.canary"]["loadBalancer"]
        assert balancer["servers"][0]["url"].endswith(port)
        assert balancer["sticky"] == {"cookie": {"httpOnly": True, "name": f"skep-task-{name}"}}
