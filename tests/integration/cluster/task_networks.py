"""Create networks, and send requests and lookups from their containers."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.integration.cluster.gateway import ResponseCounts
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import container_of
from tests.integration.node.dns_client import resolve_addresses
from tests.integration.node.images import BUSYBOX
from tests.integration.node.overlay_harness import in_namespace
from tests.support.go_plugins import run_managed_plugin
from tests.support.waiting import wait_until

# A daemon that dies between reading a query and answering it loses that query. Real resolvers ask
# again, but these tests must notice any other loss. So they kill and freeze it between lookups.
between_lookups = threading.Lock()
# Responds on port 80 with its hostname, which is the container's short ID.
HOSTNAME_SERVER = (
    "busybox", "sh", "-c",
    "mkdir -p /www && hostname > /www/index.html && exec httpd -f -p 80 -h /www",
)  # fmt: skip
SLEEP = ("busybox", "sleep", "1000")


@contextmanager
def steady_lookups(namespace: Path) -> Iterator[list[tuple[int, int]]]:
    """Collect the numbers of addresses of `web` and `tasks.web`; a time-out raises."""
    results: list[tuple[int, int]] = []
    stop = threading.Event()

    def look_up() -> None:
        while not stop.wait(0.02):
            with between_lookups:
                service, tasks = resolve(namespace, "web"), resolve(namespace, "tasks.web")
            results.append((len(service), len(tasks)))

    with ThreadPoolExecutor(1) as pool:
        lookups = pool.submit(look_up)
        try:
            yield results
        finally:
            stop.set()
            lookups.result()


def wait_for_more(results: list[tuple[int, int]]) -> None:
    count = len(results) + 5
    wait_until(lambda: len(results) >= count, "more lookups", 30)


def wait_for_more_responses(tallies: list[ResponseCounts]) -> None:
    for tally in tallies:
        count = tally.versions.total() + 10
        wait_until(lambda t=tally, count=count: t.versions.total() >= count, "more responses", 30)


def run_managed_driver(host, name):
    busybox = {"source": str(BUSYBOX), "destination": "/bin/busybox", "type": "bind"}
    config = {
        "network": {"type": "host"},
        "linux": {"capabilities": ["CAP_NET_ADMIN"]},
        "mounts": [busybox | {"options": ["bind", "ro"]}],
    }
    return run_managed_plugin(host, name, "network", "networkdriver", **config)


def create_network(manager: Host, name: str, *args: str) -> dict[str, Any]:
    """Create an overlay network; return its `docker network inspect`."""
    manager.docker("network", "create", "-d", "overlay", *args, name)
    networks: list[dict[str, Any]] = json.loads(manager.docker("network", "inspect", name).stdout)
    return networks[0]


def task_netns(swarm: Cluster, task: dict[str, Any]) -> Path:
    """Return the path of a task's network namespace."""
    return Path(container_of(swarm, task)["NetworkSettings"]["SandboxKey"])


def resolve(netns: Path, name: str) -> list[str]:
    """Return the addresses that a name resolves to inside a network namespace."""
    return resolve_addresses(str(netns), name)


def http_get(netns: Path, address: str, port: int = 80, path: str = "/") -> str:
    """Send a GET from a network namespace; return the last line of the response.

    Retries refused connections: a task without a health check counts as running before it listens.
    """
    responses: list[str] = []

    def has_response() -> bool:
        try:
            responses.append(http_get_once(netns, address, port, path))
        except ConnectionRefusedError:
            return False
        return True

    wait_until(has_response, f"{address}:{port} to listen", 10)
    return responses[0]


def http_get_once(netns: Path, address: str, port: int, path: str = "/") -> str:
    """Send one GET from a network namespace; return the last line of the response."""

    def send() -> str:
        with socket.create_connection((address, port), 5) as connection:
            connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
            return connection.makefile().read().splitlines()[-1]

    return in_namespace(netns, send)


def short_ids(tasks: list[dict[str, Any]]) -> set[str]:
    """Return the short container IDs of tasks, which are also their hostnames."""
    return {task["Status"]["ContainerStatus"]["ContainerID"][:12] for task in tasks}


def get_health(netns: Path, host: Host) -> tuple[int, int]:
    """Return the HTTP status of a node's health port, and its number of local tasks."""

    def send() -> tuple[int, int]:
        with socket.create_connection((host.address, 9090), 5) as connection:
            connection.sendall(b"GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n")
            head, _, body = connection.makefile().read().partition("\n\n")
        return int(head.split()[1]), int(json.loads(body)["localEndpoints"])

    try:
        return in_namespace(netns, send)
    except (OSError, IndexError):  # refused, or closed before the response
        return 0, 0


def try_http_get(netns: Path, address: str, port: int) -> str:
    """Like `http_get_once`, but return "" on failure."""
    try:
        return http_get_once(netns, address, port)
    except (OSError, IndexError):
        return ""


def inspect_container(host: Host, name: str) -> dict[str, Any]:
    """Return `docker inspect` of a container."""
    containers: list[dict[str, Any]] = json.loads(host.docker("inspect", name).stdout)
    return containers[0]


def run_container(host: Host, name: str, *args: str) -> Path:
    """Run a standalone container; return the path of its network namespace."""
    host.docker("run", "-d", "--name", name, "--stop-timeout", "0", *args)
    return Path(str(inspect_container(host, name)["NetworkSettings"]["SandboxKey"]))
