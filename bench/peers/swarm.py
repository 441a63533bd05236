"""Skep and dockerd in swarm mode, both driven through the Docker API."""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPException
from typing import Any

from bench.harness.api import Connection
from bench.harness.cpu_meter import cpu_meter
from bench.harness.swarm_service import Service
from bench.harness.swarms import Swarm, form_swarm
from bench.peers.orchestrator import IMAGE, WEB_SERVER, WRITE_TIMEOUT_S, Endpoint
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.swarm import leader_of


class SwarmCluster:
    """The `Orchestrator` of a swarm."""

    _service: Service
    _addresses: dict[str, str]

    def __init__(self, swarm: Swarm) -> None:
        self._swarm = swarm
        self.hosts = swarm.hosts

    def start(self, managers: int) -> None:
        """Run `docker swarm init` and `docker swarm join`."""
        form_swarm(self._swarm, managers)

    def wait_for_nodes(self) -> None:
        """Wait until all nodes are ready."""
        self._swarm.until_ready()

    def deploy(self, replicas: int, version: str) -> None:
        """Create the service. It avoids the routing mesh, for which dockerd needs IPVS."""
        ports = [{"TargetPort": 80, "PublishMode": "host"}]
        self._service = Service(
            self._swarm,
            replicas,
            TaskTemplate=_build_template(version),
            EndpointSpec={"Ports": ports},
        )
        addresses = {host.hostname: host.address for host in self.hosts}
        self._addresses = {
            node["ID"]: addresses[node["Description"]["Hostname"]]
            for node in self._service.api.call("GET", "/nodes")
        }

    def update(self, version: str) -> None:
        """Change the service's environment."""
        self._service.update(lambda spec: spec.update(TaskTemplate=_build_template(version)))

    def scale(self, replicas: int) -> None:
        """Set the number of replicas."""
        self._service.scale(replicas)

    def is_settled(self) -> bool:
        """Return whether no update is in progress."""
        service = self._service.api.call("GET", f"/services/{self._service.id}")
        return bool(service.get("UpdateStatus", {}).get("State") != "updating")

    def list_endpoints(self) -> list[Endpoint]:
        """Return the ports of the tasks that run and are not being stopped."""
        return [
            Endpoint(self._addresses[task["NodeID"]], port["PublishedPort"])
            for task in self._service.running()
            for port in task["Status"]["PortStatus"].get("Ports", [])[:1]
        ]

    def find_leader(self) -> Host:
        """Return the leader's host."""
        return leader_of(self.hosts)

    def try_write(self, host: Host) -> bool:
        """Create a config."""
        config = {"Name": f"c{secrets.token_hex(4)}", "Data": "eA=="}
        with closing(Connection(str(host.socket), WRITE_TIMEOUT_S)) as api:
            try:
                api.call("POST", "/configs/create", config)
            except (OSError, HTTPException, RuntimeError):
                return False
        return True


@contextmanager
def create_swarm(name: str, kind: type[Host], size: int) -> Iterator[SwarmCluster]:
    """Yield a swarm of hosts of this kind."""
    with cpu_meter() as meter, hosts_on_a_lan(size, kind) as hosts:
        yield SwarmCluster(Swarm(name, hosts, meter))


def _build_template(version: str) -> dict[str, Any]:
    command = ["sh", "-c", WEB_SERVER]
    return {"ContainerSpec": {"Image": IMAGE, "Command": command, "Env": [f"VERSION={version}"]}}
