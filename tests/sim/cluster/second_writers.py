"""The user's mistakes that would give the database's volume a second writer."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from skep.api.errors import SkepError
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.sim.cluster.cluster import ApiError, Cluster, run_in
from tests.sim.cluster.shop import DATA, DATABASE

STAGING = "staging_db"
_STAGING_STACK = "staging"
_REMOVAL_ATTEMPTS = 60


def build_service(name: str, volume: str = DATA, image: str = "db:1", **fields) -> dict:
    """Return a service that writes to a volume. Its name begins with that of its stack."""
    mounts = [{"Type": "volume", "Source": volume, "Target": "/data"}]
    return {
        "Name": name,
        "Labels": {NAMESPACE_LABEL: name.partition("_")[0]},
        "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {"ContainerSpec": {"Image": image, "Mounts": mounts}},
    } | fields


async def deploy(cluster: Cluster, *services: dict) -> dict:
    name = services[0]["Labels"][NAMESPACE_LABEL]
    spec = {"Name": name, "Services": services}
    return await cluster.request("POST", f"/stacks/{name}/deploy", {"Spec": spec})


async def deploy_second_stack(cluster: Cluster, volume: str = DATA) -> dict:
    return await deploy(cluster, build_service(STAGING, volume))


def warns_of_empty_volume(plan: dict) -> bool:
    """Return whether a plan says that a stack without homes gets a volume of its own."""
    has_warning = any("with an empty volume" in hazard["Message"] for hazard in plan["Hazards"])
    return plan["Defaults"] == "0.3.0" and has_warning


async def create_second_service(cluster: Cluster, volume: str = DATA) -> None:
    """Act as `docker stack deploy`, which has no plan."""
    spec = build_service(STAGING, volume)
    # The scheduler does not hold back a service that is exempt from homes, so the node must.
    if cluster.world.random.random() < 0.5:
        spec["Labels"]["skep.stateful"] = "false"
    copies = {m: m.engine.volumes[volume] for m in cluster.machines if volume in m.engine.volumes}
    home = next(machine for machine, copy in copies.items() if copy.owner != _STAGING_STACK)
    spec["TaskTemplate"]["Placement"] = {"Constraints": [f"node.hostname=={home.name}"]}
    await cluster.request("POST", "/services/create", spec)


async def remove_second_service(cluster: Cluster) -> None:
    for _ in range(_REMOVAL_ATTEMPTS):
        try:
            return await cluster.request("DELETE", f"/services/{STAGING}")
        except ApiError as error:
            if error.status == 404:
                break
        await asyncio.sleep(5)
    return None


async def scale_to_two(cluster: Cluster, name: str = DATABASE) -> None:
    service = await cluster.request("GET", f"/services/{name}")
    target = f"/services/{name}/update?version={service['Version']['Index']}"
    mode = {"Replicated": {"Replicas": 2}}
    await cluster.request("POST", target, service["Spec"] | {"Mode": mode})


async def restart_containers(cluster: Cluster, volume: str = DATA) -> None:
    """Run `docker restart` on the database's running container, and `docker start` on the rest."""
    for machine in cluster.machines:
        engine = machine.engine
        for container in [c for c in engine.containers.values() if volume in c.volumes]:
            if machine.daemon.process.is_alive:
                command = engine.restart_by_hand if container.is_running else engine.start_by_hand
                cluster.world.trace.add("user", command.__name__, str(container))
                with suppress(SkepError):
                    await run_in(machine.daemon.process, command(container))


MISTAKES = (deploy_second_stack, create_second_service, scale_to_two, restart_containers)
