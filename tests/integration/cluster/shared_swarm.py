"""The swarm that a group of test files uses in turn; tests/suite/order.py forms the groups."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Any

from skep.api.errors import SkepError
from tests.integration.cluster.access import add_tls_ports, call_as_root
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
        self._new_settings: dict[str, Any] = {}
        self._new_objects: dict[str, Any] = {}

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

    def release(self) -> str:
        """Clean the swarm for the next file. If that fails, destroy it and return the reason."""
        try:
            reason = _name_changes(self._new_settings, _read_settings(self._hosts))
            if not reason:
                self._clean()
                reason = _name_changes(self._new_objects, _list_objects(self._hosts))
        except (AssertionError, OSError, SkepError, subprocess.TimeoutExpired) as error:
            reason = repr(error)  # tests may leave nodes stopped, removed or cut off
        if reason:
            self.close()
        return reason

    def close(self) -> None:
        """Destroy the swarm."""
        self._hosts, self._shape = [], None
        self._stack.close()

    def _clean(self) -> None:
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
            # A prune would spare the volumes that had a claim.
            if names := [volume["Name"] for volume in host.get("/volumes")["Volumes"] or ()]:
                host.docker("volume", "rm", "--force", *names)
        wait_until(self._prune_networks, "the networks to be free", 10)
        for host in self._hosts:
            self._remove_new_images(host)
        self._reset_nodes()

    def _remove_new_images(self, host: Host) -> None:
        old = self._new_objects[f"{host.hostname}'s images"]
        if new := _list_images(host) - old:
            host.docker("builder", "prune", "--all", "--force")
            # An image goes with its last name, so its ID may be gone by its turn.
            host.docker("rmi", "--force", *sorted(new, key=_is_image_id), check=False)

    def _reset_nodes(self) -> None:
        manager = self._hosts[0]
        for node in manager.get("/nodes"):
            if node["Spec"] != (spec := self._new_objects["nodes' specs"][node["ID"]]):
                target = f"/nodes/{node['ID']}/update?version={node['Version']['Index']}"
                call_as_root(manager, "POST", target, spec)

    def _prune_networks(self) -> bool:
        for host in self._hosts:
            if _list_networks(host) != {"bridge", "host", "none", "ingress"}:
                host.docker("network", "prune", "-f")
        return all(len(_list_networks(host)) == 4 for host in self._hosts)


def _name_changes(old: dict[str, Any], new: dict[str, Any]) -> str:
    return ", ".join(name for name in old if new[name] != old[name])


def _read_settings(hosts: Cluster) -> dict[str, Any]:
    """Return everything that cleaning does not undo."""
    manager = hosts[0]
    paths = ("/cluster/access", "/cluster/access/users", "/cluster/trust")
    return {
        "the swarm's spec": manager.get("/swarm")["Spec"],
        "nodes' states and roles": {
            node["ID"]: (node["Status"]["State"], node["Spec"]["Role"], node.get("ManagerStatus"))
            for node in manager.get("/nodes")
        },
        "ingress": manager.get("/networks/ingress")["Id"],
        **{path: _get_or_error(manager, path) for path in paths},
        "daemons' flags": [host.command for host in hosts],
        "daemon.json": [(host.root / "daemon.json").read_text() for host in hosts],
        "plugins": [host.get("/plugins") for host in hosts],
    }


def _list_images(host: Host) -> set[str]:
    """Return the IDs and names of a host's images."""
    images = host.get("/images/json")
    return {name for image in images for name in (image["Id"], *image["RepoTags"])}


def _is_image_id(name: str) -> bool:
    return name.startswith("sha256:")


def _list_objects(hosts: Cluster) -> dict[str, Any]:
    """Return everything that cleaning must make equal to a new swarm's."""
    manager = hosts[0]
    return {
        **{path: manager.get(path) for path in _CLUSTER_LISTS},
        **{f"{host.hostname}'s images": _list_images(host) for host in hosts},
        "nodes' specs": {node["ID"]: node["Spec"] for node in manager.get("/nodes")},
        "volumes": [host.get("/volumes")["Volumes"] for host in hosts],
        "links": [_list_links(host) for host in hosts],
    }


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
