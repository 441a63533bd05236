"""The swarm that a group of test files uses in turn; tests/suite/order.py forms the groups."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Any

from skep.api.errors import SkepError
from skep.api.types.cluster_images import is_retention_tag
from tests.integration.cluster.access import add_tls_ports
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.services import load_busybox, remove_services
from tests.integration.cluster.swarm import create_swarm
from tests.suite.order import SwarmShape
from tests.support.waiting import wait_until

_CLUSTER_LISTS = ("/services", "/tasks", "/secrets", "/configs", "/stacks", "/cluster/claims")
_LAZY_NETWORK = "docker_gwbridge"  # a node creates it for its first task, and keeps it


@contextmanager
def new_swarm(
    size: int = 3, managers: int = 1, heartbeat: str = "5s", *, has_tls: bool = False
) -> Iterator[Cluster]:
    """Yield a swarm whose nodes have the busybox image; the first hosts are its managers."""
    with hosts_on_a_lan(size) as hosts:
        if has_tls:
            add_tls_ports(hosts)
        create_swarm(hosts, managers, heartbeat=heartbeat)
        load_busybox(hosts)
        yield hosts


class SharedSwarm:
    """A worker's swarm. It is kept only if cleaning makes it equal to a new one."""

    def __init__(self) -> None:
        self._stack = ExitStack()
        self._hosts: Cluster = []
        self._shape: SwarmShape | None = None
        self._new_settings: list[Any] = []
        self._new_objects: list[Any] = []

    def acquire(self, shape: SwarmShape) -> Cluster:
        """Return the kept swarm if it has this shape, or else start one."""
        if self._shape is None or replace(self._shape, heartbeat=shape.heartbeat) != shape:
            self.close()
            self._hosts = self._stack.enter_context(
                new_swarm(shape.size, shape.managers, shape.heartbeat, has_tls=shape.has_tls)
            )
        elif self._shape.heartbeat != shape.heartbeat:
            self._hosts[0].docker("swarm", "update", "--dispatcher-heartbeat", shape.heartbeat)
        self._shape = shape
        if shape.is_shared:
            self._new_settings = _read_settings(self._hosts)
            self._new_objects = _list_objects(self._hosts)
        return list(self._hosts)

    def release(self) -> None:
        """Clean the swarm for the next file, or destroy it if a change cannot be undone."""
        try:
            is_clean = _read_settings(self._hosts) == self._new_settings and self._clean()
        except (AssertionError, OSError, SkepError, subprocess.TimeoutExpired):
            is_clean = False  # tests may leave nodes stopped, removed or cut off
        if not is_clean:
            self.close()

    def close(self) -> None:
        """Destroy the swarm."""
        self._hosts, self._shape = [], None
        self._stack.close()

    def _clean(self) -> bool:
        manager = self._hosts[0]
        for host in self._hosts:
            shutil.rmtree(host.root / "cli", ignore_errors=True)
            host.remove_containers()
        remove_services(self._hosts)
        manager.skep("kept-logs", "rm", "--all")
        for claim in manager.get("/cluster/claims"):  # a slot's may take others along
            manager.skep("claim", "release", claim["Name"], check=False)
        for kind in ("secret", "config"):
            if ids := manager.docker(kind, "ls", "-q").stdout.split():
                manager.docker(kind, "rm", *ids)
        for host in self._hosts:
            host.remove_volumes()
        wait_until(self._prune_networks, "the networks to be free", 10)
        wait_until(
            lambda: not any(map(_has_retention_tag, self._hosts)), "images to be released", 10
        )
        return _list_objects(self._hosts) == self._new_objects

    def _prune_networks(self) -> bool:
        for host in self._hosts:
            if _list_networks(host) != {"bridge", "host", "none", "ingress"}:
                host.docker("network", "prune", "-f")
        return all(len(_list_networks(host)) == 4 for host in self._hosts)


def _read_settings(hosts: Cluster) -> list[Any]:
    """Return everything that cleaning does not undo."""
    manager = hosts[0]
    nodes = sorted(manager.get("/nodes"), key=lambda node: node["ID"])
    return [
        manager.get("/swarm")["Spec"],
        [(node["ID"], node["Spec"], node["Status"]["State"]) for node in nodes],
        [node.get("ManagerStatus") for node in nodes],
        manager.get("/networks/ingress")["Id"],
        [_get_or_error(manager, path) for path in ("/cluster/access", "/cluster/trust")],
        _get_or_error(manager, "/cluster/access/users"),
        [_read_host_settings(host) for host in hosts],
    ]


def _read_host_settings(host: Host) -> list[Any]:
    return [
        host.command,
        (host.root / "daemon.json").read_text(),
        host.get("/plugins"),
        sorted(
            (image["Id"], [name for name in image["RepoTags"] if not _is_retention_name(name)])
            for image in host.get("/images/json")
        ),
    ]


def _is_retention_name(name: str) -> bool:
    return is_retention_tag(name.rpartition(":")[2])


def _has_retention_tag(host: Host) -> bool:
    images = host.get("/images/json")
    return any(_is_retention_name(name) for image in images for name in image["RepoTags"])


def _list_objects(hosts: Cluster) -> list[Any]:
    return [
        *(hosts[0].get(path) for path in _CLUSTER_LISTS),
        *(host.get("/volumes")["Volumes"] for host in hosts),
        *(_list_links(host) for host in hosts),
    ]


def _list_networks(host: Host) -> set[str]:
    return {network["Name"] for network in host.get("/networks")} - {_LAZY_NETWORK}


def _list_links(host: Host) -> set[str]:
    """Return the host's links, without those of Skep's own networks."""
    lines = host.run("ip", "-details", "-oneline", "link").splitlines()
    own = ("master ", " bridge ", " vxlan ")
    return {line.split()[1] for line in lines if not any(word in line for word in own)}


def _get_or_error(manager: Host, path: str) -> Any:
    try:
        return manager.get(path)
    except SkepError as error:
        return error.message
