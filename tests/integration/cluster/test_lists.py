"""Pages and long lists, through a node's daemon."""

from __future__ import annotations

import json
from typing import Any

from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster

HOSTS = 1


def list_in_pages(host: Host, path: str, cursor: str = "") -> list[list[Any]]:
    with connect_socket(host.socket).open("GET", f"{path}?limit=2&continue={cursor}") as response:
        page, cursor = json.loads(response.read()), response.getheader("Skep-Continue", "")
    return [page, *(list_in_pages(host, path, cursor) if cursor else ())]


def test_list_of_megabytes_arrives_whole_and_in_pages(swarm: Cluster) -> None:
    (host,) = swarm
    for name in "abc":
        host.docker("config", "create", name, "-", stdin=bytes(450_000))

    names = host.docker("config", "ls", "--format", "{{.Name}}").stdout.split()
    first, second = list_in_pages(host, "/configs")

    assert names == ["a", "b", "c"]
    assert [*first, *second] == host.get("/configs")


def test_pages_of_networks_have_those_of_the_node_and_of_the_cluster(swarm: Cluster) -> None:
    (host,) = swarm

    pages = list_in_pages(host, "/networks")

    assert {len(page) for page in pages} <= {1, 2}
    assert {"bridge", "ingress"} <= {network["Name"] for page in pages for network in page}
    ids = [network["Id"] for page in pages for network in page]
    assert ids == sorted(set(ids))
