"""Signed images across a canary, a change of leader, older nodes, and a standalone manager."""

import json

import msgspec
import pytest

from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan_registry import LanRegistry, run_lan_registry
from tests.integration.cluster.manager_on_host import ManagerOnHost
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import running_tasks, wait_for_tasks
from tests.integration.cluster.swarm import (
    create_swarm,
    leader_of,
    wait_for_node_state,
    write_with_retry,
)
from tests.integration.node.images import ImageFile, busybox_layer, make_layer
from tests.integration.node.registry import run_registry
from tests.manual import shell
from tests.support.signing import Cosign
from tests.support.trust_policies import policy
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.soak, pytest.mark.timeout(600)]


def publish(registry, cosign, tag):
    """Push and sign an image in cosign's tag format; return its pinned name."""
    layers = [busybox_layer(), make_layer([ImageFile("version", tag.encode())])]
    config = {"Cmd": ["sleep", "3600"], "StopSignal": "KILL"}
    digest = registry.local.push("web", tag, layers, config=config).manifest
    cosign.sign(f"{registry.local.host}/web@{digest}", bundle=False)
    return f"{registry.host}/web:{tag}@{digest}"


def apply(host, cosign, exit_code=0):
    rules = policy({"*": "refuse release"}, [cosign.signer()])
    (shell.home(host) / "trust.json").write_bytes(msgspec.json.encode(rules))
    return shell.run(host, "skep trust apply trust.json", exit_code)


def wait_for_images(manager, images):
    def list_images():
        return {task["Spec"]["ContainerSpec"]["Image"] for task in running_tasks(manager, "web")}

    wait_until(lambda: list_images() == images, f"tasks of {images}", 60)


def test_new_leader_aborts_and_retries_a_canary_without_the_registry(tmp_path):
    with hosts_on_a_lan(3) as hosts:
        create_swarm(hosts, managers=3, heartbeat="5s")
        with run_lan_registry(hosts) as registry:
            cosign, leader = Cosign(tmp_path), leader_of(hosts)
            follower = next(host for host in hosts if host is not leader)
            first, second = publish(registry, cosign, "1"), publish(registry, cosign, "2")
            apply(follower, cosign)
            follower.docker(
                "service", "create", "-d", "--name=web", "--replicas=2", "--publish=8080:80",
                f"--constraint=node.hostname=={follower.hostname}",
                "--label=skep.rollout.strategy=canary", "--label=skep.rollout.steps=50:pause,100",
                first,
            )  # fmt: skip
            wait_for_tasks(follower, "web", 2)
            image = second.partition("@")[0]
            follower.docker(
                "service", "update", "-d", "--no-resolve-image", "--image", image, "web"
            )
            wait_for_images(follower, {first, second})
        leader.crash()
        write_with_retry(follower, 30)

        follower.skep("rollout", "abort", "web")
        wait_for_images(follower, {first})
        follower.skep("rollout", "retry", "web")
        wait_for_images(follower, {first, second})


def test_older_manager_refuses_the_policy_and_an_older_worker_is_named(tmp_path):
    release = cache_release("0.2.0")
    with hosts_on_a_lan(3, UpgradableHost) as hosts:
        old_manager, manager, worker = hosts
        old_manager.program = worker.program = release
        create_swarm(hosts, managers=2, heartbeat="5s")
        cosign = Cosign(tmp_path)
        assert "need a newer version of Skep on all managers" in apply(manager, cosign, 1)
        old_manager.change_release(None)
        command = "skep trust apply trust.json || true"
        wait_until(lambda: "is applied" in shell.run(manager, command), "the new schema", 60)
        wait_for_node_state(manager, old_manager, "Ready")
        assert f"not enforced on {worker.hostname}," in apply(manager, cosign)
        with run_lan_registry(hosts) as registry:
            image = publish(registry, cosign, "1")
            manager.docker("service", "create", "-d", "--name=web", "--mode=global", image)
            wait_for_tasks(manager, "web", 3)

            worker.change_release(None)

            registry.local.push("other", "1", [busybox_layer()])
            other = ("create", f"{registry.host}/other:1")
            wait_until(lambda: worker.docker(*other, check=False).returncode != 0, "the policy")
            assert "policy refuses" in worker.docker(*other, check=False).stderr
            worker.docker("build", "-", stdin=f"FROM {image}\nRUN true".encode())


def test_standalone_manager_verifies_with_its_file_of_registries(tmp_path):
    with hosts_on_a_lan(1) as (host,), run_registry() as local:
        registry, cosign = LanRegistry(local, host.network), Cosign(tmp_path)
        manager, config = ManagerOnHost(tmp_path / "m1"), tmp_path / "registries.json"
        manager.host = host
        try:
            registry.start()
            manager.start("--peer", manager.address, "--registry-config", str(config))
            image = publish(registry, cosign, "1")
            rules = policy({"*": "refuse release"}, [cosign.signer()])
            manager.request("POST", "/cluster/trust", msgspec.to_builtins(rules))
            container = {"Image": image.partition("@")[0]}
            spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": container}}
            assert "HTTPS client" in manager.request("POST", "/services/create", spec).message

            config.write_text(json.dumps({"insecure-registries": [registry.host]}))

            assert manager.request("POST", "/services/create", spec).status == 201
            stored = manager.get("/services/web")["Spec"]["TaskTemplate"]["ContainerSpec"]
            assert stored["Image"] == image
            assert manager.stop() == 0
            assert "Unclosed" not in manager.log()
        finally:
            manager.kill()
            registry.stop()
