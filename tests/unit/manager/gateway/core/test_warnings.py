"""An update warns of setups that defeat its traffic share or fail requests."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.gateway.core.warnings import iter_gateway_warnings
from manager.state.objects.config import Config
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.configs import ConfigReference, ConfigSpec
from skep.api.types.containers import Mount
from skep.api.types.networking.gateway import GatewayReport
from skep.api.types.secrets import FileTarget
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import ContainerSpec
from tests.unit.manager.dispatcher.overlay_harness import on_net, overlay_harness
from tests.unit.manager.rollouts.harness import update

CANARY = {"skep.rollout.strategy": "canary"}
BLUE_GREEN = {"skep.rollout.strategy": "blue-green"}
PORT = {"skep.http.port": "80"}
TRAEFIK = {"traefik.http.routers.web.rule": "Host(`web`)"}
LBSWARM = {**TRAEFIK, "traefik.swarm.lbswarm": "true"}
PROVIDER = {**TRAEFIK, "traefik.http.routers.web.service": "web@http"}
ON_HOST = EndpointSpec(Ports=[PortConfig(TargetPort=80, PublishedPort=80, PublishMode="host")])
OUTAGE = "use --update-order start-first"


async def warnings_of(harness, labels, replicas=2, **fields):
    spec = replace(on_net(replicas), Labels=labels, **fields)
    service_id = await harness.cluster.create(spec)
    forced = replace(spec, TaskTemplate=replace(spec.TaskTemplate, ForceUpdate=1))
    return await update(harness.cluster, service_id, forced) or []


def assert_phrases(warnings, phrases):
    assert len(warnings) == len(phrases), warnings
    for warning, phrase in zip(warnings, phrases, strict=True):
        assert phrase in warning


@pytest.mark.parametrize(
    ("labels", "fields", "phrases"),
    [
        ({}, {}, []),
        (CANARY | PORT, {}, []),
        (CANARY | PORT | LBSWARM, {}, []),
        (CANARY | PROVIDER, {}, []),
        (BLUE_GREEN | TRAEFIK, {}, []),
        (CANARY, {}, ["traffic is split by connection"]),
        (CANARY | LBSWARM, {}, ["add the label skep.http.port"]),
        (CANARY | TRAEFIK, {}, ["traefik.swarm.lbswarm=true and the label skep.http.port"]),
        (CANARY | PORT | {"traefik.docker.network": "net"}, {}, ["traefik.docker.lbswarm=true"]),
        (CANARY | PORT, {"EndpointSpec": EndpointSpec(Mode="dnsrr")}, ["endpoint mode vip"]),
        (BLUE_GREEN, {"EndpointSpec": ON_HOST, "replicas": 1}, ["mode=ingress"]),
        (BLUE_GREEN, {"EndpointSpec": ON_HOST}, ["mode=ingress", "need 4 nodes"]),
        (
            CANARY | PROVIDER | {"traefik.http.services.a.loadbalancer.healthcheck.path\n": "/"},
            {},
            ["does not get traefik.http.services.a.loadbalancer.healthcheck.path\\n:"],
        ),
        (
            {**CANARY, **PROVIDER, **PORT, "skep.rollout.header": "X"}
            | {"traefik.http.routers.web.parentrefs": "login"},
            {},
            ["cannot copy its parentrefs"],
        ),
        (PORT, {}, []),
        ({}, {"replicas": 1}, []),
        (CANARY | PORT, {"replicas": 1}, []),
        (PORT, {"replicas": 1}, [OUTAGE]),
        (TRAEFIK, {"UpdateConfig": UpdateConfig(Parallelism=0)}, [OUTAGE]),
        (PORT, {"replicas": 1, "UpdateConfig": UpdateConfig(Order="start-first")}, []),
    ],
)
async def test_update_warning_names_the_fix_for_its_setup(labels, fields, phrases):
    async with overlay_harness() as harness:
        assert_phrases(await warnings_of(harness, labels, **fields), phrases)


async def test_scaling_down_to_one_replica_has_no_warning():
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(replace(on_net(2), Labels=PORT))

        assert await update(harness.cluster, service_id, replace(on_net(1), Labels=PORT)) is None


async def test_services_that_resolve_the_tasks_are_named():
    config = Config(id="c", spec=ConfigSpec(Name="c", Data=b"server-template w 4 tasks.web:80"))
    file = ConfigReference(File=FileTarget(Name="c"), ConfigID="c", ConfigName="c")
    containers = {
        "by-config": ContainerSpec(Image="a", Configs=[file]),
        "by-variable": ContainerSpec(Image="a", Env=["UPSTREAM=tasks.web"]),
        "other-name": ContainerSpec(Image="a", Args=["tasks.web-admin"]),
    }
    async with overlay_harness() as harness:
        await harness.cluster.store.update(lambda tx: tx.configs.create(config))
        for name, container in containers.items():
            template = replace(on_net(0).TaskTemplate, ContainerSpec=container)
            await harness.cluster.create(replace(on_net(0), Name=name, TaskTemplate=template))

        warnings = await warnings_of(harness, CANARY | PORT)

    assert_phrases(warnings, ["tasks.web is used by by-config, by-variable, whose"])


async def test_nodes_of_a_release_without_a_gateway_are_named():
    def downgrade(tx):
        node = tx.nodes.require("w1")
        engine = replace(node.description.Engine, EngineVersion="0.2.0")
        tx.nodes.update(replace(node, description=replace(node.description, Engine=engine)))

    async with overlay_harness() as harness:
        await harness.cluster.store.update(downgrade)

        assert_phrases(await warnings_of(harness, CANARY | PORT), ["on host-w1 has no gateway"])


async def test_nodes_whose_gateway_has_a_problem_are_named():
    reports = {"w1": GatewayReport(), "w2": GatewayReport(problem="haproxy is missing")}
    async with overlay_harness() as harness:
        await warnings_of(harness, CANARY | PORT)

        warnings = await harness.cluster.store.update(
            lambda tx: list(iter_gateway_warnings(tx, tx.services.find(name="web"), reports))
        )

    assert_phrases(warnings, ["the gateway on host-w2 reports a problem"])


@pytest.mark.parametrize(("is_read_only", "phrases"), [(False, []), (True, [OUTAGE])])
async def test_start_first_is_not_advised_for_the_writer_of_a_volume(is_read_only, phrases):
    template = on_net(1).TaskTemplate
    mount = Mount(Type="volume", Source="data", Target="/data", ReadOnly=is_read_only)
    container = replace(template.ContainerSpec, Mounts=[mount])
    fields = {"TaskTemplate": replace(template, ContainerSpec=container)}

    async with overlay_harness() as harness:
        assert_phrases(await warnings_of(harness, PORT, replicas=1, **fields), phrases)
