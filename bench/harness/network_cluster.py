"""A swarm of hosts in network namespaces, with an nginx image and an external client."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import running_tasks, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.support.waiting import wait_until

WEB = "bench-web:latest"
# nginx runs at a high priority, so that it is not the bottleneck.
SERVER = ("--cap-add", "SYS_NICE", WEB)
CLIENT = ("--entrypoint", "sleep", WEB, "100000")
# Probe often until the first success, and rarely afterwards.
HEALTH = (
    "--health-cmd", "wget -q -O /dev/null http://127.0.0.1/",
    "--health-start-interval", "100ms", "--health-start-period", "60s", "--health-interval", "5m",
)  # fmt: skip
_NGINX_PATH = "/usr/sbin:/usr/local/sbin:/usr/bin"
_CONFIG = """
daemon off; user root;
worker_processes 1; worker_priority -15; pid /run/nginx.pid; error_log /dev/null;
events { worker_connections 4096; }
http {
    access_log off; keepalive_requests 1000000000; keepalive_timeout 600s;
    server {
        listen 80 backlog=4096; listen [::]:80 backlog=4096;
        location / { return 200 "$hostname\\n"; }
    }
}
"""


@dataclass(frozen=True)
class BenchCluster:
    """The swarm's hosts, manager first, and `outside`, a non-member on the same LAN."""

    hosts: list[Host]
    outside: Host

    @property
    def manager(self) -> Host:
        """The manager's host."""
        return self.hosts[0]

    def external_namespace(self) -> Path:
        """Return the path of the external client's network namespace."""
        return Path("/run/netns", self.outside.network.namespace(self.outside.number))

    def sandbox(self, task: dict[str, Any]) -> Path:
        """Return the path of a task's network namespace."""
        host = self.host_of(task)
        container = task["Status"]["ContainerStatus"]["ContainerID"]
        return Path(host.get(f"/containers/{container}/json")["NetworkSettings"]["SandboxKey"])

    def host_of(self, task: dict[str, Any]) -> Host:
        """Return the host that a task runs on."""
        return next(host for host in self.hosts if host.info()["NodeID"] == task["NodeID"])

    def create(self, name: str, *args: str) -> None:
        """Create a service without waiting for its tasks."""
        self.manager.docker("service", "create", "-d", "--no-resolve-image", "--name", name, *args)

    def running(self, name: str, count: int, limit_s: float = 180) -> list[dict[str, Any]]:
        """Wait until a service has `count` running tasks, and return them."""
        description = f"{count} tasks of {name}"
        wait_until(lambda: len(running_tasks(self.manager, name)) == count, description, limit_s)
        return wait_for_tasks(self.manager, name, count)

    def remove(self, *names: str) -> None:
        """Remove services, and wait until their containers are removed."""
        self.manager.docker("service", "rm", *names)
        for host in self.hosts:
            for name in names:
                list_args = ("ps", "-aq", "-f", f"label=com.docker.swarm.service.name={name}")
                wait_until(
                    lambda at=host, args=list_args: not at.docker(*args).stdout,  # type: ignore[misc] # bound
                    "the containers to go", 60,
                )  # fmt: skip


@contextmanager
def bench_cluster(size: int) -> Iterator[BenchCluster]:
    """Yield a swarm of `size` nodes that all have the nginx image."""
    archive = docker_archive([ImageSpec([WEB], [busybox_layer(), web_layer()], {"Cmd": ["nginx"]})])
    with hosts_on_a_lan(size + 1) as hosts:
        *nodes, outside = hosts
        create_swarm(nodes, 1, "5s")
        with ThreadPoolExecutor(size) as pool:
            list(pool.map(lambda host: host.docker("load", stdin=archive), nodes))
        yield BenchCluster(nodes, outside)


def web_layer() -> bytes:
    """Return a layer with this machine's nginx and its libraries. Errors: RuntimeError."""
    binary = shutil.which("nginx", path=f"{os.environ['PATH']}:{_NGINX_PATH}")
    if binary is None:
        raise RuntimeError("nginx is missing: apt-get install nginx-light")
    ldd_output = subprocess.run(["ldd", binary], capture_output=True, text=True, check=True).stdout
    libraries = re.findall(r"(/\S+) \(0x", ldd_output)
    files = [ImageFile("bin/nginx", Path(binary).read_bytes())]
    files += [ImageFile(path.lstrip("/"), Path(path).read_bytes()) for path in libraries]
    files += [ImageFile("etc/nginx/nginx.conf", _CONFIG.encode(), 0o644)]
    directories = ("run", "tmp", "var/log/nginx", "var/lib/nginx")
    return make_layer(files, directories=directories)
