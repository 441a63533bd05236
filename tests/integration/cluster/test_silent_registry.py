"""A registry that accepts connections, and never answers."""

from __future__ import annotations

import socket
from pathlib import Path

from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import create_service, running_tasks, tasks, wait_for_tasks
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

NEEDS_NEW_SWARM = True


def test_task_names_the_registry_and_is_retried_where_the_image_is(swarm: Cluster) -> None:
    manager, _, holder = swarm
    namespace = Path("/run/netns", manager.network.namespace(manager.number))
    with in_namespace(namespace, lambda: socket.create_server((manager.address, 5000))):
        registry = f"{manager.address}:5000"
        image = f"{registry}/app:1"
        holder.docker("tag", "busybox", image)
        options = ("--no-resolve-image", "--restart-delay", "0s", image, "sleep", "3600")
        create_service(
            manager, "old", "--constraint", f"node.hostname=={holder.hostname}", *options
        )
        create_service(manager, "new", *options)

        notice = f"the registry {registry} does not answer"
        wait_until(
            lambda: any(notice in task["Status"].get("Err", "") for task in tasks(manager, "new")),
            notice,
            30,
        )
        wait_until(lambda: "new tasks wait" in manager.skep("status", check=False), "the cause", 10)
        wait_for_tasks(manager, "old", 1)

    wait_until(lambda: bool(running_tasks(manager, "new")), "the retry", 40)
    retry, _ = tasks(manager, "new")
    assert retry["NodeID"] == holder.info()["NodeID"]
    wait_until(lambda: "Nothing is wrong" in manager.skep("status", check=False), "no finding", 20)
