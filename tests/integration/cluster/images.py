"""Load and inspect the images of a swarm's nodes."""

from __future__ import annotations

import random

from tests.integration.cluster.services import running_tasks, tasks
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.support.waiting import wait_until

SLEEP = ("sleep", "3600")


def list_layers(version, size_bytes=1 << 20):
    data = random.Random(version).randbytes(size_bytes)
    files = [ImageFile("version", version.encode()), ImageFile("data", data)]
    return [busybox_layer(), make_layer(files)]


def inspect_image(host, name):
    return host.get(f"/images/{name}/json")


def load(host, name, version, **options):
    archive = docker_archive([ImageSpec([name], list_layers(version, **options))])
    host.docker("load", stdin=archive)
    return inspect_image(host, name)["Id"]


def get_image(manager, service):
    return manager.get(f"/services/{service}")["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]


def read_versions(swarm, service):
    manager = swarm[0]
    containers = [
        t["Status"]["ContainerStatus"]["ContainerID"] for t in running_tasks(manager, service)
    ]
    reads = (manager.docker("exec", id_, "cat", "/version", check=False) for id_ in containers)
    return [read.stdout.strip() for read in reads]


def wait_for_version(swarm, service, version, count=3):
    wait_until(lambda: read_versions(swarm, service) == [version] * count, f"version {version}", 60)


def wait_for_rejection(manager, service):
    def list_errors():
        return [
            t["Status"]["Err"]
            for t in tasks(manager, service)
            if t["Status"]["State"] == "rejected"
        ]

    wait_until(lambda: bool(list_errors()), "a rejected task", 60)
    return list_errors()[0]


def on_node(host):
    return "--constraint", f"node.hostname=={host.hostname}"
