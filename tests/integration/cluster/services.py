"""Create services and wait for their tasks, through the Docker CLI and the API."""

from __future__ import annotations

import json
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import quote

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.releases import UpgradableHost
from tests.integration.cluster.swarm import wait_for_node_state
from tests.integration.node.images import busybox_archive
from tests.support.waiting import wait_until

HEALTH_CHECK = (
    "--health-cmd", "wget -q -O /dev/null http://127.0.0.1/", "--health-interval", "5m",
    "--health-start-interval", "100ms", "--health-start-period", "30s",
)  # fmt: skip


def load_busybox(hosts: Cluster) -> None:
    """Load the busybox image on all hosts."""
    archive = busybox_archive()
    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(lambda host: host.docker("load", stdin=archive), hosts))


def remove_services(swarm: Cluster) -> None:
    """Remove all services, and wait until their containers are gone and all nodes are ready."""
    manager = swarm[0]
    if services := manager.docker("service", "ls", "-q").stdout.split():
        manager.docker("service", "rm", *services)
    wait_until_empty(swarm)
    for host in swarm:
        wait_for_node_state(manager, host, "Ready")


def wait_until_empty(hosts: Cluster) -> None:
    """Wait until no host has a container."""
    for host in hosts:
        wait_until(
            lambda host=host: not host.get("/containers/json?all=1"),
            f"the containers of {host.hostname} to go",
        )


def create_service(manager: Host, name: str, *args: str) -> None:
    """Create a service without waiting for it to converge."""
    manager.docker("service", "create", "-d", "--name", name, "--stop-grace-period", "0s", *args)


def pin_local_image(host: Host, name: str) -> str:
    """Return a local image's name as a service has it: pinned by the image's ID."""
    return f"{name}@{host.get(f'/images/{name}/json')['Id']}"


def tasks(manager: Host, name: str) -> list[dict[str, Any]]:
    """Return a service's tasks from the API, newest first."""
    filters = quote(json.dumps({"service": [name]}))
    service_tasks: list[dict[str, Any]] = manager.get(f"/tasks?filters={filters}")
    return sorted(service_tasks, key=lambda task: str(task["CreatedAt"]), reverse=True)


def running_tasks(manager: Host, name: str) -> list[dict[str, Any]]:
    """Return the tasks whose actual and desired states are both running."""
    return [
        task
        for task in tasks(manager, name)
        if task["Status"]["State"] == "running" and task["DesiredState"] == "running"
    ]


def wait_for_tasks(manager: Host, name: str, count: int) -> list[dict[str, Any]]:
    """Wait until exactly `count` tasks of a service run; return them."""
    running: list[dict[str, Any]] = []

    def has_count() -> bool:
        running[:] = running_tasks(manager, name)
        return len(running) == count

    wait_until(has_count, f"{count} tasks of {name}", 40)
    return running


def wait_until_converged(manager: Host, name: str, timeout_s: float = 60) -> None:
    """Wait until the tasks that should run do, and the others have stopped.

    A task's desired state changes before the nodes route differently. It stops only afterwards.
    """

    def has_converged() -> bool:
        return all(
            (task["DesiredState"] == "running") == (task["Status"]["State"] == "running")
            for task in tasks(manager, name)
        )

    wait_until(has_converged, f"the tasks of {name} to reach their desired states", timeout_s)


def read_in_task(host: UpgradableHost, service: str, *paths: str) -> str:
    """Wait until a task runs on the host; return the contents of files in it.

    This queries the engine: managers list the tasks from before the power cut as running until
    the agents report.
    """
    listing = ("ps", "-q", "--filter", f"label=com.docker.swarm.service.name={service}")
    wait_until(lambda: bool(host.docker(*listing).stdout), f"a task of {service}", 60)
    return host.docker("exec", host.docker(*listing).stdout.split()[0], "cat", *paths).stdout


def rollout_state(manager: Host) -> str:
    return manager.skep("rollout", "status", "web").partition(";")[0]


def update(manager: Host, word: str) -> None:
    manager.docker("service", "update", "-d", "--env-add", f"WORD={word}", "web")


def host_of(swarm: Cluster, task: dict[str, Any]) -> Host:
    """Return the host that a task runs on."""
    return next(host for host in swarm if host.info()["NodeID"] == task["NodeID"])


def container_of(swarm: Cluster, task: dict[str, Any]) -> dict[str, Any]:
    """Return `docker inspect` of a task's container, from the host that runs it."""
    return host_of(swarm, task).inspect(task["Status"]["ContainerStatus"]["ContainerID"])


def container_ids(hosts: Sequence[Host]) -> list[str]:
    return [host.docker("ps", "-q", "--no-trunc").stdout for host in hosts]
