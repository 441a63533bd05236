"""An image that is in no registry is kept on two nodes, and the user learns when it is not."""

import pytest

from skep.api.types.distribution.cluster_images import get_retention_tag
from tests.integration.cluster.images import (
    SLEEP,
    get_image,
    list_layers,
    load,
    on_node,
    wait_for_rejection,
    wait_for_version,
)
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.cluster.services import create_service, remove_services
from tests.integration.cluster.swarm import wait_for_managers, wait_for_node_state
from tests.integration.node.registry import BINARY
from tests.support.waiting import wait_until

HOSTS = 4
HEARTBEAT = "1s"


@pytest.fixture(autouse=True)
def _remove_services(swarm):
    yield
    remove_services(swarm)


def list_tags(host):
    return {name for image in host.get("/images/json") for name in image["RepoTags"]}


def list_keepers(hosts, repository, digest):
    return [
        host for host in hosts if f"{repository}:{get_retention_tag(digest)}" in list_tags(host)
    ]


def wait_for_keepers(hosts, repository, digest, count=2):
    wait_until(lambda: len(list_keepers(hosts, repository, digest)) >= count, f"{count} copies", 60)
    return list_keepers(hosts, repository, digest)


def list_image_problems(manager):
    problems = manager.get("/cluster/overview")["Problems"]
    return [(p["Level"], p["Message"]) for p in problems if p["Reason"].startswith("image-")]


def create_idle(manager, name):
    create_service(manager, name, "--replicas", "0", f"{name}:1", *SLEEP)


def test_rollback_after_the_tag_has_moved_and_all_nodes_were_pruned(swarm):
    manager, builder, runner, _ = swarm
    first_id = load(builder, "app:1", "one")
    create_service(manager, "app", *on_node(runner), "app:1", *SLEEP)
    second_id = load(builder, "app:1", "two")
    manager.docker("service", "update", "-d", "--image", "app:1", "app")
    wait_for_version(swarm, "app", "two", 1)
    for image_id in (first_id, second_id):
        assert builder in wait_for_keepers(swarm, "app", image_id)

    builder.docker("rmi", "app:1")
    refused = builder.docker("rmi", first_id, check=False)
    for host in swarm:
        host.docker("system", "prune", "-af")
    kept = list_keepers(swarm, "app", first_id)
    manager.docker("service", "rollback", "-d", "app")

    assert "keeps it for a service or its rollback" in refused.stderr
    assert (builder in kept, len(kept)) == (True, 2)
    wait_for_version(swarm, "app", "one", 1)


def test_retention_tag_goes_with_the_service_where_the_image_has_another_name(swarm):
    manager, builder, *_ = swarm
    image_id = load(builder, "brief:1", "brief")
    create_idle(manager, "brief")
    (other,) = (host for host in wait_for_keepers(swarm, "brief", image_id) if host is not builder)

    manager.docker("service", "rm", "brief")

    wait_until(lambda: list_keepers(swarm, "brief", image_id) == [other], "the tag to go")
    assert "brief:1" in list_tags(builder)

    def is_pruned():
        other.docker("image", "prune", "-af")
        return not list_keepers(swarm, "brief", image_id)

    wait_until(is_pruned, "the copy to be released")


def test_prune_spares_a_kept_image_after_a_restart_without_a_manager(swarm):
    manager, builder, *_ = swarm
    image_id = load(builder, "restart:1", "restart")
    create_idle(manager, "restart")
    wait_for_keepers(swarm, "restart", image_id)

    manager.freeze()
    try:
        builder.crash()
        builder.start()
        builder.docker("image", "prune", "-af")
    finally:
        manager.thaw()

    assert list_keepers([builder], "restart", image_id) == [builder]


@pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
def test_copy_has_all_platforms(swarm):
    manager, builder, *_ = swarm
    with run_lan_registry(swarm) as registry:
        images = {
            name: registry.local.push("multi", name, list_layers(name), architecture=name)
            for name in ("amd64", "arm64")
        }
        registry.local.push_index("multi", "1", images)
        for name in images:
            builder.docker("pull", "--platform", f"linux/{name}", f"{registry.host}/multi:1")
        builder.docker("tag", f"{registry.host}/multi:1", "multi:1")

    create_idle(manager, "multi")

    digest = get_image(manager, "multi").partition("@")[2]
    (other,) = (host for host in wait_for_keepers(swarm, "multi", digest) if host is not builder)

    def list_architectures():
        manifests = other.get(f"/images/multi@{digest}/json?manifests=1")["Manifests"]
        images = (m["ImageData"] for m in manifests if m["Kind"] == "image" and m["Available"])
        return sorted(image["Platform"]["architecture"] for image in images)

    wait_until(lambda: list_architectures() == ["amd64", "arm64"], "both platforms")


def test_drain_returns_once_two_other_nodes_have_the_image(swarm):
    manager, builder, *_ = swarm
    image_id = load(builder, "drained:1", "drained", size_bytes=20 << 20)
    create_idle(manager, "drained")
    wait_for_keepers(swarm, "drained", image_id)

    plan = manager.skep("node", "drain", "--dry-run", builder.hostname)
    try:
        manager.skep("node", "drain", builder.hostname)
        others = list_keepers([host for host in swarm if host is not builder], "drained", image_id)
    finally:
        manager.skep("node", "activate", builder.hostname)

    assert f"The image drained@{image_id[7:19]} is in no registry" in plan
    assert len(others) == 2


def test_different_images_of_one_name_get_a_warning(swarm):
    manager, first, second, _ = swarm
    first_id = load(first, "twice:1", "first")
    load(second, "twice:1", "second")

    created = manager.docker("service", "create", "-d", "--replicas", "0", "twice:1", *SLEEP)

    assert f"twice:1 resolves to the image on {second.hostname}" in created.stderr
    assert f"name it twice:1@{first_id}" in created.stderr


def test_loss_of_the_builder_restores_the_copies(swarm):
    manager, builder, *_ = swarm
    image_id = load(builder, "lost:1", "lost")
    create_idle(manager, "lost")
    wait_for_keepers(swarm, "lost", image_id)

    builder.kill_processes()
    try:
        wait_for_keepers([host for host in swarm if host is not builder], "lost", image_id)
        manager.docker("service", "update", "-d", "--image", "lost:1", "--replicas", "3", "lost")

        wait_for_version(swarm, "lost", "lost")
    finally:
        builder.start()


def test_new_leader_names_the_down_nodes_that_have_the_image(swarm):
    manager, first, second, _ = swarm
    for host in (first, second):
        image_id = load(host, "down:1", "down")
    create_idle(manager, "down")
    assert wait_for_keepers(swarm, "down", image_id) == [first, second]

    manager.freeze()  # so that it does not copy the image between the two losses
    for host in (first, second):
        host.kill_processes()
    manager.crash()
    manager.start()
    try:
        wait_for_managers(manager, 1)
        for host in (first, second):
            wait_for_node_state(manager, host, "Down")
        manager.docker("service", "scale", "-d", "down=1")
        error = wait_for_rejection(manager, "down")
        problems = list_image_problems(manager)
    finally:
        first.start()
        second.start()

    reason = f"it is only on {first.hostname}, {second.hostname}, which are down"
    assert reason in error
    assert problems == [
        ("error", f"its image down@{image_id[7:19]} is in no registry, and {reason}")
    ]
    wait_for_version(swarm, "down", "down", 1)
    assert list_image_problems(manager) == []
