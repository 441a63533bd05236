"""Services whose certificates the gateway orders by ACME."""

from __future__ import annotations

import json
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.support.waiting import wait_until

TIMEOUT_S = 90


def create_acme_service(manager: Host, names: list[str]) -> None:
    manager.docker(
        *("service", "create", "-d", "--name", "web", "--label", "skep.http.port=80"),
        *("--label", f"skep.http.host={','.join(names)}"),
        *("--label", "skep.http.certificate=acme", "web:1"),
    )


def fetch(client: Host, node: Host, name: str, root: Path) -> dict | None:
    """Return the request as the task saw it; None unless curl verifies the node's certificate."""
    body = client.run(
        *("curl", "-fs", "--noproxy", "*", "--max-time", "10", "--cacert", str(root)),
        *("--resolve", f"{name}:443:{node.address}", f"https://{name}/"),
        check=False,
    )
    return json.loads(body) if body else None


def wait_for_https(nodes: Cluster, name: str, root: Path) -> None:
    for node in nodes:
        wait_until(
            lambda node=node: fetch(nodes[0], node, name, root),
            f"HTTPS for {name} on {node.hostname}",
            TIMEOUT_S,
        )


def wait_for_problems(hosts: Cluster, count: int) -> None:
    for host in hosts:
        wait_until(
            lambda host=host: len(host.get("/cluster/gateway")["Problems"]) == count,
            f"{count} problems at {host.hostname}",
            TIMEOUT_S,
        )
