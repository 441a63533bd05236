"""Previews expire on real nodes, for a scope's deployer, and leave nothing behind."""

from __future__ import annotations

import json
from contextlib import suppress

import pytest

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import apply_policy, log_in
from tests.integration.cluster.projects import list_volumes
from tests.integration.cluster.swarm import wait_for_node_state
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(1800)  # many deploys, and runs of restic
HOSTS = 2
HEARTBEAT = "2s"
NEEDS_NEW_SWARM = True
HAS_TLS = True
DOCKERFILE = "FROM busybox\nARG BRANCH\nENV BRANCH=$BRANCH\nVOLUME /declared\n"
COMPOSE = """
name: shop
x-skep: {environments: {"pr-*": {ttl: 3d}}}
services:
  web:
    build: {context: app, args: {BRANCH: "${BRANCH:-$SKEP_ENV}"}}
    command: [sh, -c, "echo ${LIFE:-first} | tee -a /data/index.html; exec httpd -f -h /data"]
    stop_signal: KILL
    volumes: ["rows:/data", "/anonymous"]
    secrets: [key]
    deploy:
      placement: {constraints: ["node.role != ${AVOIDED:-none}"]}
      update_config: {monitor: 1s}
      labels: {skep.http.host: "${SKEP_ENV}.example.com", skep.http.port: "80"}
secrets:
  key: {command: "echo ${SKEP_ENV}"}
volumes:
  rows:
"""
SCOPE = AccessScope(
    Name="previews",
    Stacks=["shop-pr-*"],
    Hosts=["*.example.com"],
    Managers=True,
)
POLICY = AccessPolicy(Scopes=[SCOPE], Grants=[Grant(User="ci", Role="deployer", Scope="previews")])
METRICS = "http://localhost/cluster/stats/metrics"
NODE_LISTS = ("/containers/json?all=1", "/volumes", "/networks", "/skep/images")
CLUSTER_LISTS = (
    *("/stacks", "/services", "/tasks", "/secrets", "/cluster/claims", "/cluster/volumes"),
    *("/cluster/volume-operations", "/cluster/kept-logs", "/cluster/gateway"),
    *("/cluster/stats/services", "/cluster/stats/tasks"),
)


@pytest.fixture(scope="module")
def deployer(swarm):
    """Provide a function that runs commands in the project, as the deployer of the previews."""
    manager, home = swarm[0], shell.home(swarm[0])
    (home / "app").mkdir()
    (home / "app" / "Dockerfile").write_text(DOCKERFILE)
    (home / "compose.yaml").write_text(COMPOSE)
    apply_policy(manager, POLICY)
    login = f"unset DOCKER_HOST; export DOCKER_CONFIG={log_in(manager, 'ci').config_dir}\n"
    return lambda commands, **options: shell.run(manager, login + commands, **options)


def list_traces(swarm, text):
    """Return the listings and the gateways' files that contain a text."""
    targets = [(host, path) for host in swarm for path in NODE_LISTS]
    targets += [(swarm[0], path) for path in CLUSTER_LISTS]
    traces = [(host.hostname, path) for host, path in targets if text in json.dumps(host.get(path))]
    for file in (file for host in swarm for file in host.root.glob("exec/gateway/**/*.cfg")):
        with suppress(FileNotFoundError):  # the gateway deletes a removed route's file
            if text in file.read_text():
                traces.append(file)
    return traces


def assert_nothing_left(swarm, text):
    try:
        wait_until(lambda: not list_traces(swarm, text), "the last trace to go", timeout_s=120)
    finally:
        assert list_traces(swarm, text) == []


def test_removal_deletes_moved_and_restored_volumes_and_the_next_preview_is_empty(swarm, deployer):
    manager = swarm[0]
    deploy, remove = example("previews.md", "life").splitlines()
    repository = f"RESTIC_REPOSITORY={manager.root}/repository\nRESTIC_PASSWORD=a-long-password\n"
    (shell.home(manager) / "backups.env").write_text(repository)
    shell.run(manager, "docker secret create backups backups.env")
    manager.skep("cluster", "label", "skep.backup.repository=backups")
    restore = "skep volume restore shop-pr-12_rows --replace"
    deployer(deploy)
    (target,) = (host for host in swarm if not list_volumes(host))
    deployer(f"skep volume move shop-pr-12_rows {target.hostname}", timeout_s=300)
    deployer(f"skep volume backup shop-pr-12_rows\n{restore}", timeout_s=300)
    assert len(list_volumes(*swarm)) > 3

    assert "Keeping" not in deployer(remove)

    assert list_volumes(*swarm) == set()
    deployer(f"LIFE=second {deploy}")
    assert "first" not in deployer("skep logs --env pr-12 --kept")
    assert "belong to an earlier stack" in deployer(restore, exit_code=1)
    deployer(f"{remove}\n{remove}")
    assert_nothing_left(swarm, "pr-12")


def test_expiry_spares_the_volume_of_a_stopped_container_and_is_recorded(swarm, deployer):
    manager = swarm[0]
    deployer("AVOIDED=worker skep deploy --env pr-7")
    manager.docker("create", "--name", "reader", "-v", "shop-pr-7_rows:/data:ro", "busybox", "true")

    deployer("AVOIDED=worker skep deploy --env pr-7 --ttl 5s --detach")

    def map_records():
        records = manager.get("/cluster/audit?stack=shop-pr-7")["Records"]
        return {record["Operation"]: record["Details"] for record in records}

    wait_until(lambda: "PreviewRemoved" in map_records(), "the expiry", timeout_s=120)
    assert map_records()["PreviewExpired"] == {}
    assert map_records()["PreviewRemoved"] == {"kept": "volume shop-pr-7_rows"}
    assert list_volumes(*swarm) == {"shop-pr-7_rows"}
    # The docker command rounds --until down to a whole second.
    events = "docker events --since 0 --until 0s -f type=stack --format '{{.Action}}'"
    wait_until(lambda: deployer(events).split()[-2:] == ["expired", "removed"], "both events")
    manager.docker("rm", "reader")
    deployer("skep volume rm shop-pr-7_rows --yes")
    assert_nothing_left(swarm, "pr-7")


def test_node_that_was_down_deletes_its_part_beside_the_next_preview(swarm, deployer):
    manager, worker = swarm
    deployer("AVOIDED=manager skep deploy --env pr-8")
    worker.kill()
    wait_for_node_state(manager, worker, "down")

    assert f"node {worker.hostname} was down" in deployer("skep stack rm shop-pr-8")
    deployer("LIFE=second skep deploy --env pr-8")
    worker.start()

    assert "first" not in deployer("skep logs --env pr-8 --kept")
    wait_until(lambda: not list_volumes(worker), "the worker to delete its volumes")
    assert deployer("skep exec --environment pr-8 web cat /data/index.html").split() == ["second"]
    deployer("skep stack rm --env pr-8")
    assert_nothing_left(swarm, "pr-8")


def test_image_that_another_stack_runs_loses_only_the_previews_tags(swarm, deployer):
    deployer("export BRANCH=same; skep deploy --env pr-3; skep deploy --env pr-4")

    deployer("skep stack rm shop-pr-3")

    assert_nothing_left(swarm, "pr-3")
    assert all("shop-pr-4-web" in json.dumps(host.get("/skep/images")) for host in swarm)
    deployer("skep stack rm shop-pr-4")


def test_fifty_expired_previews_leave_nothing(swarm, deployer):
    for first in range(50, 100, 5):
        deploy = f"seq {first} {first + 4} | xargs -P 5 -I N skep deploy --env pr-N"
        deployer(f"{deploy}\n{deploy} --ttl 2s --detach", timeout_s=300)

    assert_nothing_left(swarm, "shop-pr-")
    assert list_volumes(*swarm) == set()
    assert [len(host.get("/skep/images")) for host in swarm] == [1, 1]
    assert not any(host.get("/system/df?type=build-cache").get("BuildCache") for host in swarm)
    assert "shop-pr-" not in shell.run(
        swarm[0], f"curl -sSf --unix-socket /run/skep.sock {METRICS}"
    )
