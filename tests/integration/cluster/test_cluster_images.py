"""Images that reach the nodes from other nodes, with the unmodified docker command."""

import json
import re
from contextlib import contextmanager

import pytest

from tests.integration.cluster.access import call_as_root
from tests.integration.cluster.images import (
    SLEEP,
    get_image,
    inspect_image,
    list_layers,
    load,
    on_node,
    wait_for_rejection,
    wait_for_version,
)
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.cluster.services import (
    create_service,
    remove_services,
    tasks,
    wait_for_tasks,
)
from tests.integration.node.images import (
    ImageFile,
    make_layer,
)
from tests.integration.node.registry import BINARY
from tests.manual import shell
from tests.manual.pages import example
from tests.support.trust_policies import policy
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
NEEDS_NEW_SWARM = True


@pytest.fixture(autouse=True)
def _remove_services(swarm):
    yield
    remove_services(swarm)


@pytest.fixture(scope="module")
def registry(swarm):
    with run_lan_registry(swarm) as server:
        yield server


def build(host, name, dockerfile):
    host.docker(
        "build", "-t", name, "-", stdin=dockerfile.encode(), environment={"DOCKER_BUILDKIT": "0"}
    )
    return inspect_image(host, name)["Id"]


def find_blob(host, digest):
    (path,) = host.root.glob(f"*/images/blobs/sha256/{digest.removeprefix('sha256:')}")
    return path


@contextmanager
def closed_peer_port(host):
    rule = "chain input { type filter hook input priority -10; tcp dport 2378 drop; }"
    host.run("nft", f"table inet closed {{ {rule}; }}")
    try:
        yield
    finally:
        host.run("nft", "delete table inet closed")


def test_image_built_on_a_worker_runs_on_all_nodes_and_follows_a_rebuild(swarm):
    manager, builder, _ = swarm
    first_id = build(builder, "app:1", "FROM busybox\nRUN echo one >/version")

    created = manager.docker(
        "service",
        "create",
        "-d",
        "--name",
        "app",
        "--mode",
        "global",
        "--stop-grace-period",
        "0s",
        "app:1",
        *SLEEP,
    )

    assert created.stderr == ""
    assert get_image(manager, "app") == f"app:1@{first_id}"
    wait_for_version(swarm, "app", "one")

    second_id = build(builder, "app:1", "FROM busybox\nRUN echo two >/version")
    updated = manager.docker(
        "service", "update", "-d", "--update-parallelism", "0", "--image", "app:1", "app"
    )

    assert updated.stderr == ""
    assert get_image(manager, "app") == f"app:1@{second_id}"
    wait_for_version(swarm, "app", "two")
    assert [inspect_image(host, f"app@{second_id}")["Id"] for host in swarm] == [second_id] * 3


def test_example_of_the_manual_runs_on_all_nodes(swarm):
    script = example("cluster-images.md", "local", {" app:1": " manual:1"})

    output = shell.run(swarm[0], script)

    assert "could not be accessed" not in output
    wait_for_version(swarm, "app", "one")
    worker = swarm[1]
    shell.run(worker, example("cluster-images.md", "save", {"'app:": "'manual:"}))
    loaded = shell.run(worker, "docker load -i app.tar")
    assert "Loaded image: manual:skep-" in loaded
    swarm[0].docker("service", "rm", "app")
    for host in swarm:
        host.remove_containers()  # `sleep` ignores SIGTERM


def test_trust_policy_treats_a_received_image_as_local(swarm, registry):
    manager, holder, _ = swarm
    name = f"{registry.host}/team/unpushed:1"
    load(holder, name, "unpushed")
    create_service(manager, "unpushed", *on_node(manager), name, *SLEEP)
    wait_for_tasks(manager, "unpushed", 1)
    rules = {f"{registry.host}/team/*": "allow", "*": "refuse release"}
    call_as_root(manager, "POST", "/cluster/trust", policy(rules))
    try:
        pinned = get_image(manager, "unpushed")

        def is_refused():
            return (
                "trust policy" in manager.docker("run", "--rm", pinned, "true", check=False).stderr
            )

        wait_until(is_refused, "the refusal")
    finally:
        call_as_root(manager, "DELETE", "/cluster/trust")


def test_stack_runs_a_loaded_image_without_a_warning(swarm, tmp_path):
    manager = swarm[0]
    image_id = load(swarm[2], "loaded:1", "loaded")
    web = {
        "image": "loaded:1",
        "command": SLEEP,
        "stop_grace_period": "0s",
        "deploy": {"mode": "global"},
    }
    (tmp_path / "stack.json").write_text(json.dumps({"version": "3.8", "services": {"web": web}}))

    deployed = manager.docker(
        "stack", "deploy", "--detach=true", "-c", str(tmp_path / "stack.json"), "s"
    )

    assert deployed.stderr == ""
    assert get_image(manager, "s_web") == f"loaded:1@{image_id}"
    wait_for_version(swarm, "s_web", "loaded")


def test_local_digest_of_a_build_on_a_compressed_base_runs_on_all_nodes(swarm, registry):
    manager = swarm[0]
    registry.local.push("base", "1", list_layers("base")[::-1])
    build(manager, "mixed:1", f"FROM {registry.host}/base:1\nRUN echo mixed >/version")
    (pinned,) = inspect_image(manager, "mixed:1")["RepoDigests"]

    create_service(manager, "mixed", "--mode", "global", pinned, *SLEEP)

    wait_for_version(swarm, "mixed", "mixed")


def test_name_that_a_registry_resolves_means_the_image_of_the_registry(swarm, registry):
    manager, name = swarm[0], f"{registry.host}/both:1"
    pushed = registry.local.push("both", "1", list_layers("pushed"))
    load(swarm[1], name, "loaded")

    create_service(manager, "both", "--mode", "global", name, *SLEEP)

    assert get_image(manager, "both") == f"{name}@{pushed.manifest}"
    wait_for_version(swarm, "both", "pushed")


def test_registry_is_asked_once_for_the_manifest_and_each_layer(swarm, registry):
    manager = swarm[0]
    layers = [*list_layers("once", 20 << 20), make_layer([ImageFile("more", b"once")])]
    pushed = registry.local.push("once", "1", layers)

    create_service(manager, "once", "--mode", "global", f"{registry.host}/once:1", *SLEEP)

    wait_for_version(swarm, "once", "once")
    requested = re.findall(r'"GET /v2/once/\w+/(sha256:\w+)', registry.log.read_text())
    assert [requested.count(digest) for digest in (pushed.manifest, *pushed.layers[1:])] == [
        1,
        1,
        1,
    ]


def test_task_starts_while_the_registry_is_down(swarm, registry):
    manager = swarm[0]
    images = {
        arch: registry.local.push("down", arch, list_layers(f"down-{arch}"), architecture=arch)
        for arch in ("amd64", "arm64")
    }
    digest = registry.local.push_index("down", "1", images)
    create_service(manager, "down", *on_node(swarm[1]), f"{registry.host}/down:1", *SLEEP)
    wait_for_tasks(manager, "down", 1)
    registry.stop()
    try:
        create_service(manager, "rest", "--mode", "global", get_image(manager, "down"), *SLEEP)

        wait_for_version(swarm, "rest", "down-amd64")
    finally:
        registry.start()
    name = f"{registry.host}/down@{digest}"
    assert [inspect_image(host, name)["RepoDigests"] for host in swarm] == [[name]] * 3


def test_node_that_built_and_pushed_serves_the_image_while_the_registry_is_down(swarm, registry):
    manager, name = swarm[0], f"{registry.host}/pushed:1"
    build(manager, name, "FROM busybox\nRUN echo pushed >/version")
    manager.docker("push", name)
    (pinned,) = inspect_image(manager, name)["RepoDigests"]
    registry.stop()
    try:
        create_service(manager, "pushed", "--mode", "global", "--no-resolve-image", pinned, *SLEEP)

        wait_for_version(swarm, "pushed", "pushed")
    finally:
        registry.start()
    assert len(tasks(manager, "pushed")) == 3


def test_peer_with_a_damaged_layer_is_skipped(swarm, registry):
    manager, holder, _ = swarm
    pushed, name = (
        registry.local.push("damaged", "1", list_layers("damaged")),
        f"{registry.host}/damaged:1",
    )
    holder.docker("pull", name)
    blob = find_blob(holder, pushed.layers[1])
    blob.write_bytes(bytes(blob.stat().st_size))

    create_service(manager, "damaged", *on_node(manager), name, *SLEEP)

    wait_for_version(swarm, "damaged", "damaged", 1)
    assert len(tasks(manager, "damaged")) == 1
    assert f"{holder.hostname}: it has sent a layer with a wrong digest" in manager.log.read_text()


def test_closed_port_leaves_the_registry_as_the_source(swarm, registry):
    manager, holder, other = swarm
    registry.local.push("closed", "1", list_layers("closed"))
    holder.docker("pull", f"{registry.host}/closed:1")

    with closed_peer_port(holder):
        create_service(manager, "closed", *on_node(other), f"{registry.host}/closed:1", *SLEEP)

        wait_for_version(swarm, "closed", "closed", 1)
    assert len(tasks(manager, "closed")) == 1


def test_closed_port_is_named_when_only_a_peer_has_the_image(swarm):
    manager, holder, _ = swarm
    load(holder, "walled:1", "walled")

    with closed_peer_port(holder):
        create_service(
            manager, "walled", *on_node(manager), "--restart-delay", "0s", "walled:1", *SLEEP
        )
        error = wait_for_rejection(manager, "walled")

    assert "is in no registry" in error
    assert f"{holder.hostname}: no answer" in error
    assert "TCP port 2378" in error
    wait_for_version(swarm, "walled", "walled", 1)
