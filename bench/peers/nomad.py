"""Nomad with its Docker driver, on the same dockerd as the swarm.

Settings are Nomad's defaults, so it has neither TLS nor ACLs. The exceptions are commented.
"""

from __future__ import annotations

import json
import os
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from http.client import HTTPException
from pathlib import Path
from typing import Any

from bench.harness.swarm_service import LIMIT_S
from bench.peers.orchestrator import IMAGE, WEB_SERVER, WRITE_TIMEOUT_S, Endpoint
from tests.integration.cluster.docker_host import DockerHost
from tests.integration.cluster.gateway import Connection, host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan, start_all
from tests.support.waiting import wait_until

NOMAD = Path(__file__).parents[2] / "build/clients/nomad/env/bin/nomad"

_HTTP_PORT = 4646
_API_ERRORS = (OSError, HTTPException, RuntimeError)
# These fingerprinters would ask metadata addresses and local servers about the machine.
_DENIED_FINGERPRINTERS = "env_aws,env_azure,env_digitalocean,env_gce,consul,vault"


@dataclass
class NomadHost(DockerHost):
    """A dockerd and a Nomad client. The agents of `servers` are servers too."""

    servers: Cluster = field(default_factory=list, repr=False, compare=False)
    agent: subprocess.Popen[bytes] | None = field(default=None, init=False)

    def start(self) -> None:
        """Start dockerd, and then the agent, which would miss a late dockerd for 30 s."""
        super().start()
        config = self.root / "nomad.json"
        config.write_text(json.dumps(self._build_config()))
        with (self.root / "nomad.log").open("ab") as log:
            self.agent = subprocess.Popen(
                ["nsenter", f"--net={host_netns(self)}", NOMAD, "agent", f"-config={config}"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
                env={"PATH": os.environ["PATH"], "TMPDIR": str(self.root)},
            )  # fmt: skip

    def kill_processes(self) -> None:
        """SIGKILL all processes of the host."""
        super().kill_processes()
        if self.agent is not None:
            self.agent.wait()

    def _build_config(self) -> dict[str, Any]:
        addresses = [server.address for server in self.servers]
        server = {
            "enabled": True,
            "bootstrap_expect": len(addresses),
            "server_join": {"retry_join": addresses, "retry_interval": "1s"},
        }
        return {
            "name": self.hostname,
            "data_dir": str(self.root / "nomad"),
            "bind_addr": self.address,
            "disable_update_check": True,
            "consul": dict.fromkeys(
                ("auto_advertise", "client_auto_join", "server_auto_join"), False
            ),
            "server": server if self.address in addresses else {"enabled": False},
            "client": {
                "enabled": True,
                "servers": addresses,
                "network_interface": "eth0",  # the host has no default route
                "cpu_total_compute": 4000,  # a virtual machine may hide its clock rate
                "options": {
                    "fingerprint.denylist": _DENIED_FINGERPRINTERS,
                    "driver.allowlist": "docker",
                },
            },
            # There is no registry to pull a collected image from.
            "plugin": {"docker": {"config": {"endpoint": self.url, "gc": {"image": False}}}},
        }


class NomadCluster:
    """The `Orchestrator` of Nomad. Its managers are servers and clients, as in a swarm."""

    _replicas: int

    def __init__(self, hosts: Cluster) -> None:
        self.hosts = hosts

    def start(self, managers: int) -> None:
        """Start dockerd and an agent on each host."""
        for host in self.hosts:
            assert isinstance(host, NomadHost)
            host.servers = self.hosts[:managers]
        start_all(self.hosts)
        wait_until(lambda: self._count_voters() == managers, "Nomad's servers", LIMIT_S)

    def wait_for_nodes(self) -> None:
        """Wait until all clients are ready, with a healthy driver."""
        wait_until(lambda: self._count_ready() == len(self.hosts), "Nomad's clients", LIMIT_S)

    def deploy(self, replicas: int, version: str) -> None:
        """Register the job."""
        self._replicas = replicas
        self.update(version)

    def update(self, version: str) -> None:
        """Register the job with another environment."""
        self._call("PUT", "/jobs", {"Job": _build_job(self._replicas, version)})

    def scale(self, replicas: int) -> None:
        """Set the group's count."""
        self._replicas = replicas
        self._call("PUT", "/job/web/scale", {"Count": replicas, "Target": {"Group": "web"}})

    def is_settled(self) -> bool:
        """Return whether the last deployment has ended."""
        return bool(self._call("GET", "/job/web/deployment")["Status"] == "successful")

    def list_endpoints(self) -> list[Endpoint]:
        """Return the entries of Nomad's own service discovery."""
        return [Endpoint(row["Address"], row["Port"]) for row in self._call("GET", "/service/web")]

    def find_leader(self) -> Host:
        """Return the leader's host."""
        address = self._call("GET", "/status/leader").partition(":")[0]
        return next(host for host in self.hosts if host.address == address)

    def try_write(self, host: Host) -> bool:
        """Create a variable."""
        path = f"/var/c{secrets.token_hex(4)}"
        try:
            _call(host, "PUT", path, {"Items": {"key": "x"}}, WRITE_TIMEOUT_S)
        except _API_ERRORS:
            return False
        return True

    def _count_voters(self) -> int:
        try:
            servers = self._call("GET", "/operator/raft/configuration")["Servers"]
        except _API_ERRORS:
            return 0
        return sum(server["Voter"] for server in servers)

    def _count_ready(self) -> int:
        return sum(
            node["Status"] == "ready" and node["Drivers"]["docker"]["Healthy"]
            for node in self._call("GET", "/nodes")
        )

    def _call(self, method: str, path: str, body: Any = None) -> Any:
        return _call(self.hosts[0], method, path, body, LIMIT_S)


@contextmanager
def create_nomad(size: int) -> Iterator[NomadCluster]:
    """Yield a Nomad cluster; on exit, remove the cgroups that its clients have created."""
    existing = _find_cgroups()
    try:
        with hosts_on_a_lan(size, NomadHost) as hosts:
            yield NomadCluster(hosts)
    finally:
        for cgroup in sorted(_find_cgroups() - existing, reverse=True):
            with suppress(FileNotFoundError):  # a hierarchy can have two names
                cgroup.rmdir()


def _find_cgroups() -> set[Path]:
    root = Path("/sys/fs/cgroup")
    return {*root.glob("*/nomad/**/"), *root.glob("nomad.slice/**/")}


def _call(host: Host, method: str, path: str, body: Any, timeout_s: float) -> Any:
    """Send a request to a host's agent; raise RuntimeError on an HTTP error."""
    with closing(Connection(host_netns(host), host.address, _HTTP_PORT, timeout_s)) as api:
        api.request(method, f"/v1{path}", None if body is None else json.dumps(body))
        response = api.getresponse()
        content = response.read()
    if response.status >= 400:
        message = f"{method} {path}: {response.status} {content!r}"
        raise RuntimeError(message)
    return json.loads(content)


def _build_job(replicas: int, version: str) -> dict[str, Any]:
    task = {
        "Name": "web",
        "Driver": "docker",
        "Config": {"image": IMAGE, "command": "sh", "args": ["-c", WEB_SERVER], "ports": ["http"]},
        "Env": {"VERSION": version},
        # A service of the group would be listed before its task starts.
        "Services": [{"Name": "web", "Provider": "nomad", "PortLabel": "http"}],
        "Resources": {"CPU": 20, "MemoryMB": 32},  # small, so that all replicas fit
    }
    group = {
        "Name": "web",
        "Count": replicas,
        "Networks": [{"DynamicPorts": [{"Label": "http", "To": 80}]}],
        # As in a swarm. By default, Nomad fills one node first, and watches each replica for 10 s.
        "Spreads": [{"Attribute": "${node.unique.id}", "Weight": 100}],
        "Update": {"MaxParallel": 1, "HealthCheck": "task_states", "MinHealthyTime": 0},
        "Tasks": [task],
    }
    return {"ID": "web", "TaskGroups": [group]}
