"""Create, update and observe the services of a simulated cluster."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

from skep.api.types.deploys.readiness import TcpListener
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState
from tests.sim.cluster.probes import get_wait_s, list_listeners

PUBLISHED = 8080
LOOPBACK = "127.0.0.1:8000"
DATABASE = {
    "Image": "postgres:17",
    "Mounts": [{"Type": "volume", "Source": "site_rows", "Target": "/var/lib/postgresql/data"}],
}


def build_service(
    name="web", ports=(8000,), replicas=1, labels=(), order="", parallelism=1, container=(), **env
):
    variables = [f"{key}={value}" for key, value in ({"BIND": "0.0.0.0:8000"} | env).items()]
    published = [{"TargetPort": p, "PublishedPort": n} for n, p in enumerate(ports, PUBLISHED)]
    return {
        "Name": f"site_{name}",
        "Labels": {NAMESPACE_LABEL: "site", **dict(labels)},
        "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {"ContainerSpec": {"Image": "app:1", "Env": variables, **dict(container)}},
        "EndpointSpec": {"Ports": published},
        "UpdateConfig": {"Parallelism": parallelism, "Order": order},
    }


async def deploy(cluster, *others, defaults="0.5.0", external=(), **web):
    """Deploy the stack, and return the reason of its failure, or ""."""
    spec = {
        "Name": "site",
        "Services": [build_service(**web), *others],
        "ExternalSecrets": external,
    }
    body = {"Spec": spec, "Defaults": defaults, "Deadline": 100 * 10**9}
    await cluster.request("POST", "/stacks/site/deploy", body)
    while True:
        await asyncio.sleep(1)
        revision = (await cluster.request("GET", "/stacks/site"))["Revision"]
        if DeployState(revision["State"]).is_final:
            assert revision["State"] in ("deployed", "rolled_back"), revision
            return revision.get("Reason", "")


def is_served(cluster):
    """Return whether each request to the published port would get a good answer at once."""
    service = cluster.leader.plane.find_service(PUBLISHED)
    answering = {
        container.task_id
        for machine, container in cluster.list_running()
        if TcpListener("0.0.0.0", service.ports[0].TargetPort) in list_listeners(container)
        and not get_wait_s(container, "LOADS_AFTER")
        and machine.engine.get_status(container) == "200"
    }
    return set() < cluster.leader.plane.list_targets(PUBLISHED) <= answering


@asynccontextmanager
async def without_outage(cluster):
    results = set()

    async def sample():
        while True:
            results.add(is_served(cluster))
            await asyncio.sleep(0.1)

    sampler = asyncio.create_task(sample())
    yield
    assert sampler.cancel()
    assert results == {True}


async def create(cluster, name, replicas, image="app:1", update=None, **template):
    spec = {
        "Name": name,
        "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {"ContainerSpec": {"Image": image}, **template},
        "UpdateConfig": update,
    }
    await cluster.request("POST", "/services/create", spec)
    await asyncio.sleep(5)


async def update(cluster, name, image=None, **fields):
    service = await cluster.request("GET", f"/services/{name}")
    spec = service["Spec"] | fields
    if image:
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = image
    target = f"/services/{name}/update?version={service['Version']['Index']}"
    await cluster.request("POST", target, spec)


async def read_update_state(cluster, name):
    return (await cluster.request("GET", f"/services/{name}"))["UpdateStatus"]["State"]
