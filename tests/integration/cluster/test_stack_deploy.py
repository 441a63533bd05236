"""`skep stack` on three managers: stacks.md, a leader that dies, and Docker's own commands."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.cluster.docker_cli import needs_docker_cli
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.swarm import leader_of, wait_for_managers
from tests.integration.node import registry
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

MANAGERS = 3

pytestmark = needs_docker_cli(25)  # `stack deploy` of jobs

BROKEN = "4"
LAST_WORDS = "echo refused key $(cat /run/secrets/api_key) >&2; exit 7"
QUICK = """update_config: {order: start-first, parallelism: 0, monitor: 300ms}
      rollback_config: {parallelism: 0, monitor: 300ms}"""
LOCAL = {"-c blog.yml": "--resolve-image never -c blog.yml"}
DEPLOY = "skep stack deploy --resolve-image never"
REGISTRY = "127.0.0.1:5000"
IDLE = f"""
services:
  app:
    image: {REGISTRY}/blog
    environment: {{B: "2", A: "1"}}
    networks: [front, back]
    configs: [page]
    deploy: {{replicas: 0}}
networks:
  front: {{attachable: true}}
  back: {{ipam: {{config: [{{subnet: 10.77.0.0/24}}]}}}}
configs:
  page: {{file: api-key.txt}}
"""

CANARY_OVERLAY = """\
services:
  web:
    deploy:
      labels:
        skep.rollout.strategy: canary
        skep.rollout.steps: 25:pause,100
        skep.rollout.bake: 1s
"""
DEPLOY_AND_PROMOTE = """\
VERSION=3 skep stack deploy --until-paused --resolve-image never -c blog.yml -c canary.yml blog
skep rollout promote blog_web
skep stack status --watch blog
"""


@pytest.fixture(scope="module")
def follower(swarm: Cluster) -> Host:
    """Provide a manager that is not the leader, with the manual's files; load the images."""
    layers = [busybox_layer(), make_layer([ImageFile("bin/migrate", b"#!/bin/sh\n")])]
    serve, broken = ["httpd", "-f", "-h", "/run/secrets"], ["sh", "-c", LAST_WORDS]
    archive = docker_archive(
        [
            ImageSpec(
                [f"blog:{version}"],
                layers,
                {"Cmd": command, "Env": ["PATH=/bin", f"V={version}"], "StopSignal": "KILL"},
            )
            for version, command in (("1", serve), ("2", serve), ("3", serve), (BROKEN, broken))
        ]
    )
    for host in swarm:
        host.docker("load", stdin=archive)
    host = next(host for host in swarm if host is not leader_of(swarm))
    files = {
        "blog.yml": example(
            "deploy-a-stack.md", "blog.yml", {"update_config: {order: start-first}": QUICK}
        ),
        "canary.yml": CANARY_OVERLAY,
        "idle.yml": IDLE,
        "api-key.txt": "first",
    }
    for name, text in files.items():
        (shell.home(host) / name).write_text(text)
    return host


@pytest.fixture
def local_registry(follower: Host, tmp_path: Path) -> Iterator[None]:
    """Run a registry, which needs a login, on the follower's loopback address."""
    if registry.BINARY is None:
        pytest.skip("needs docker-registry")
    storage = {"filesystem": {"rootdirectory": str(tmp_path)}}
    config = tmp_path / "config.yml"
    auth = registry.htpasswd_auth(tmp_path, "ci", "hush")
    config.write_text(f"version: 0.1\nstorage: {storage}\nhttp: {{addr: '{REGISTRY}'}}\n{auth}")
    namespace = f"--net=/run/netns/{follower.network.namespace(follower.number)}"
    command = ["nsenter", namespace, registry.BINARY, "serve", str(config)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            curl = ("curl", "-s", f"http://{REGISTRY}/v2/")
            wait_until(lambda: follower.run(*curl, check=False), "the registry", 60)
            yield
        finally:
            server.kill()


def list_images(manager: Host) -> list[str]:
    return [task["Spec"]["ContainerSpec"]["Image"] for task in running_tasks(manager, "blog_web")]


def fetch_key(host: Host) -> str:
    return host.run("curl", "-sm5", f"http://{host.address}:8080/api_key", check=False)


def list_stack_objects(manager: Host) -> list[str]:
    label = "label=com.docker.stack.namespace"
    kinds = ("service", "secret", "config", "network")
    scope = {"network": ("-f", "scope=swarm")}
    listings = (manager.docker(k, "ls", "-q", "-f", label, *scope.get(k, ())) for k in kinds)
    return [object_id for listing in listings for object_id in listing.stdout.split()]


@pytest.mark.timeout(300)  # five deploys, and the start and end of a swarm of its own
def test_manual_and_a_broken_release_whose_leader_dies(swarm: Cluster, follower: Host) -> None:
    output = shell.run(follower, example("deploy-a-stack.md", "first", LOCAL))
    assert output.endswith("Revision 1 of stack blog is deployed.\n")
    assert list_images(follower) == ["blog:1"] * 3

    output = shell.run(follower, example("deploy-a-stack.md", "plan", LOCAL))
    assert "~ service blog_web (3 tasks replaced)" in output
    assert "    image: blog:1 -> blog:2" in output

    (shell.home(follower) / "api-key.txt").write_text("second")
    shell.run(follower, example("deploy-a-stack.md", "planned", LOCAL))
    assert list_images(follower) == ["blog:2"] * 3
    wait_until(lambda: fetch_key(follower) == "second", "the new key", 60)

    output = shell.run(follower, DEPLOY_AND_PROMOTE)
    assert "Revision 3 of stack blog is paused" in output
    assert list_images(follower) == ["blog:3"] * 3

    output = shell.run(follower, example("roll-back.md", "history", {"--to": "--stack blog --to"}))
    result, release = output.splitlines()[-2:]
    assert result == "Revision 4 of stack blog is deployed."
    assert release.startswith("Stack blog runs the release of revision 1 (")
    assert list_images(follower) == ["blog:1"] * 3

    leader = leader_of(swarm)
    shell.run(follower, f"VERSION={BROKEN} {DEPLOY} --detach -c blog.yml blog")
    leader.kill_manager()
    output = shell.run(follower, "skep stack status --watch blog", exit_code=1)
    assert "Revision 5 of stack blog has failed, and the stack was rolled back" in output
    assert "non-zero exit (7)" in output
    assert "    | refused key ***\n" in output
    wait_for_managers(follower, MANAGERS)
    wait_until(lambda: list_images(follower) == ["blog:1"] * 3, "the old tasks", 60)
    wait_until(lambda: fetch_key(follower) == "second", "the rotated key", 60)

    assert follower.docker("stack", "ls", "--format", "{{.Name}}").stdout == "blog\n"
    follower.docker("stack", "rm", "blog")
    assert list_stack_objects(follower) == []
    assert "not found" in shell.run(follower, "skep stack history blog", exit_code=1)


@pytest.mark.usefixtures("local_registry")
def test_stack_of_docker_is_taken_over_and_images_are_pinned_alike(follower: Host) -> None:
    push = f"docker tag blog:$V {REGISTRY}/blog; docker push -q {REGISTRY}/blog"
    arguments = "--with-registry-auth -c idle.yml idle"
    plan = f"skep stack plan --detailed-exitcode {arguments}"
    shell.run(follower, f"echo hush | docker login -u ci --password-stdin {REGISTRY}")
    shell.run(follower, f"V=1; {push}; docker stack deploy -d {arguments}")

    assert shell.run(follower, plan) == "Stack idle has no changes.\n"

    shell.run(follower, f"V=2; {push}; {plan} --resolve-image changed")
    warnings = shell.run(follower, plan.replace("--with-registry-auth", ""))
    assert ("gets no new digest" in warnings, "only --with-registry-auth" in warnings) == (
        True,
    ) * 2
    anonymous = shell.run(follower, "sed s/10.77/10.78/ idle.yml | skep stack plan -c - other")
    assert f"Remedy: run `docker login {REGISTRY}`, and deploy with --with-registry" in anonymous
    assert "(registry)" not in warnings  # the nodes have the login of the first deploy
    output = shell.run(follower, plan, exit_code=7)
    assert f"    Image: {REGISTRY}/blog:latest@sha256:" in output
    shell.run(follower, f"skep stack deploy --detach=false {arguments}")
    history = shell.run(follower, "skep stack history idle --format '{{.State}}: {{.Summary}}'")
    assert history == "deployed: updated idle_app\ndeployed: changed by other commands\n"
    follower.docker("stack", "rm", "idle")


MIGRATED = """
services:
  web:
    image: ${IMAGE}
    command: [sleep, 1d]
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {update_config: {monitor: 300ms}}
  migrate:
    image: ${IMAGE}
    command: [sh, -c, "exit ${EXIT}"]
"""


def test_missing_image_and_failed_migration_leave_the_release_running(follower: Host) -> None:
    (shell.home(follower) / "migrated.yml").write_text(MIGRATED)
    deploy = f"{DEPLOY} -c migrated.yml migrated"
    shell.run(follower, f"IMAGE=blog:1 EXIT=0 {deploy}")
    [task] = running_tasks(follower, "migrated_web")

    output = shell.run(follower, f"IMAGE=127.0.0.1:1/blog EXIT=0 {deploy}", exit_code=1)
    assert "cannot pull its image on host" in output

    output = shell.run(follower, f"IMAGE=blog:2 EXIT=3 {deploy}", exit_code=1)
    assert "~ service migrated_migrate" in output
    assert "service migrated_migrate: a task failed: task: non-zero exit (3)" in output

    assert [task["ID"]] == [task["ID"] for task in running_tasks(follower, "migrated_web")]
    runs = follower.docker("service", "ps", "--format", "{{.Image}}", "migrated_migrate").stdout
    assert sorted(runs.split()) == ["blog:1", "blog:2"]
    follower.docker("stack", "rm", "migrated")
