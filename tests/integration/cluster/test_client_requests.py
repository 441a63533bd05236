"""Requests of third-party programs, replayed as they were recorded during `make test-clients`.

Only container ids and paths of the recording machine are replaced.
"""

from __future__ import annotations

import gzip
import http.client
import io
import json
import re
import socket
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import remove_services
from tests.integration.node.images import ImageFile, ImageSpec, image_config, make_layer
from tests.support.waiting import wait_until

HOSTS = 1
REQUESTS = json.loads((Path(__file__).parents[2] / "data/client_requests.json").read_text())


@pytest.fixture(scope="module")
def host(swarm: Cluster) -> Host:
    return swarm[0]


@contextmanager
def send(host: Host, name: str, container_id: str = "") -> Iterator[http.client.HTTPResponse]:
    request = REQUESTS[name].replace("{id}", container_id).replace("{socket}", str(host.socket))
    head, separator, body = request.encode().partition(b"\r\n\r\n")
    if "{socket}" in REQUESTS[name]:
        head = re.sub(rb"(?<=Content-Length: )\d+", b"%d" % len(body), head)
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(host.socket))
        connection.sendall(head + separator + body)
        with http.client.HTTPResponse(connection) as response:
            response.begin()
            yield response


def replay(host: Host, name: str, container_id: str = "") -> Any:
    with send(host, name, container_id) as response:
        body = response.read()
    assert response.status in {200, 201}, body
    return json.loads(body)


@pytest.mark.parametrize(
    ("name", "field"),
    [
        ("testcontainers-java: version", "Version"),
        ("minikube: version", "Version"),
        ("cadvisor: info", "ServerVersion"),
    ],
)
def test_version_is_a_current_release_of_docker(host: Host, name: str, field: str) -> None:
    assert replay(host, name)[field] == "29.8.0"


@pytest.mark.parametrize("name", ["testcontainers-java: network", "opentofu: network"])
def test_network_is_created(host: Host, name: str) -> None:
    network_id = replay(host, name)["Id"]

    assert host.get(f"/networks/{network_id}")["Driver"] == "bridge"
    host.docker("network", "rm", network_id)


@pytest.mark.parametrize("program", ["act", "ansible", "moby", "nomad", "testcontainers-node"])
def test_container_is_created_without_warnings(host: Host, program: str) -> None:
    request = json.loads(REQUESTS[f"{program}: create"].partition("\r\n\r\n")[2])
    host.docker("tag", "busybox", request["Image"])

    created = replay(host, f"{program}: create")

    assert created["Warnings"] == []
    host.docker("rm", created["Id"])


@pytest.mark.parametrize("name", ["crane: save", "syft: save"])
def test_saved_layers_are_all_uncompressed(host: Host, name: str) -> None:
    layers = [make_layer([ImageFile(file, b"content")]) for file in ("base", "top")]
    item = {"Config": "config", "RepoTags": ["app:latest"], "Layers": ["base", "top"]}
    members = {
        "manifest.json": json.dumps([item]).encode(),
        "config": image_config(ImageSpec([], layers)),
        "base": gzip.compress(layers[0]),
        "top": layers[1],
    }
    host.docker("load", stdin=make_layer([ImageFile(*member) for member in members.items()]))

    with send(host, name) as response, tarfile.open(fileobj=io.BytesIO(response.read())) as tar:
        names = json.load(tar.extractfile("manifest.json"))[0]["Layers"]
        assert [tar.extractfile(name).read() for name in names] == layers


def test_wait_gets_the_exit_code_of_an_auto_removed_container(host: Host) -> None:
    # Unlike dockerode, `docker run` waits before it starts, and the exit code would go to it.
    container_id = host.docker("create", "--rm", "busybox", "sh", "-c", "exit 4").stdout.strip()
    with send(host, "dockerode: start", container_id) as response:
        assert response.status == 204
    wait_until(lambda: container_id not in str(host.get("/containers/json?all=1")), "the removal")

    assert replay(host, "dockerode: wait", container_id)["StatusCode"] == 4


def test_container_on_the_hosts_network_lists_no_ports(host: Host) -> None:
    flags = ("--name=box", "--network=host", "--expose=81", "--label=scrape")
    host.docker("run", "-d", *flags, "busybox", "sleep", "999")

    listed = replay(host, "prometheus: containers")

    host.docker("rm", "-f", "box")
    assert [container["Ports"] for container in listed] == [[]]


def test_published_task_has_one_ingress_address(host: Host) -> None:
    flags = ("--name=web", "-p8080:80", "--stop-signal=KILL", "--no-resolve-image")
    host.docker("service", "create", "-d", *flags, "busybox", "sleep", "999")
    wait_until(lambda: any(task.get("NodeID") for task in host.get("/tasks")), "the task")

    (service,), (task,) = replay(host, "prometheus: services"), replay(host, "prometheus: tasks")

    remove_services([host])
    assert len(service["Endpoint"]["VirtualIPs"]) == 1
    assert [len(network["Addresses"]) for network in task["NetworksAttachments"]] == [1]


def test_info_reports_a_snapshotter_only_while_buildx_is_connected(host: Host) -> None:
    def has_snapshotter() -> bool:
        return "driver-type" in dict(replay(host, "buildx: info")["DriverStatus"])

    assert not has_snapshotter()
    with send(host, "buildx: connect") as response:
        assert response.status == 101
        wait_until(has_snapshotter, "the answer for buildx")
    wait_until(lambda: not has_snapshotter(), "the usual answer")
