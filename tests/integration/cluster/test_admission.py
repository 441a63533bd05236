"""A deployer's services on three nodes, through the real clients: entitlements and limits."""

from __future__ import annotations

from pathlib import Path

import pytest

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant, Quota
from tests.integration.cluster.access import UserClient, apply_policy, log_in
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import wait_for_tasks
from tests.manual.pages import example
from tests.support.waiting import wait_until

HAS_TLS = True
POLICY = AccessPolicy(
    Scopes=[
        AccessScope(Name="web", Ports=["8000-8099"], Quota=Quota(Tasks=6)),
        AccessScope(Name="blog"),
    ],
    Grants=[
        Grant(User="alice", Role="deployer", Scope="web"),
        Grant(User="olga", Role="operator", Scope="web"),
    ],
)
CREATE = ("service", "create", "--detach", "--no-resolve-image", "--stop-grace-period=1ms")
STACK = """
services:
  cache:
    image: busybox
    command: sleep 600
    stop_grace_period: 1ms
    volumes: ["%s:/data"]
    secrets: [key]
volumes: {data: {}}
secrets: {key: {file: stack.yml}}
"""


@pytest.fixture(scope="module")
def alice(swarm: Cluster) -> UserClient:
    apply_policy(swarm[0], POLICY)
    return log_in(swarm[0], "alice")


def refusal(user: UserClient, *command: str) -> str:
    result = user.run(*command, check=False)
    assert result.returncode != 0, result.stdout
    return result.stderr


def test_manual_example_runs_on_workers_within_the_quota(swarm: Cluster, alice: UserClient) -> None:
    alice.run("sh", "-ec", example("entitlements.md", "services"))
    nodes = {task["NodeID"] for task in wait_for_tasks(swarm[0], "web-shop", 2)}
    assert swarm[0].info()["NodeID"] not in nodes

    update = ("docker", "service", "update", "--detach", "web-shop")
    assert "'host-paths'" in refusal(alice, *update, "--mount-add=type=bind,src=/etc,dst=/host")
    olga = log_in(swarm[0], "olga")
    olga.run(*update, "--force")
    olga.docker("service", "scale", "--detach", "web-shop=1")
    assert "quota allows 6" in refusal(olga, *update, "--replicas=7")
    assert "'update service'" in refusal(olga, *update, "--env-add=A=1")


def test_task_that_only_a_manager_could_run_says_why(alice: UserClient) -> None:
    alice.docker(*CREATE, "--name=web-pinned", "--constraint=node.role==manager", "busybox", "true")
    wait_until(
        lambda: (
            "the scope's keys 'nodes' and 'managers' exclude 1 node"
            in alice.docker("service", "ps", "--no-trunc", "web-pinned").stdout
        ),
        "the scheduler's reason",
    )


def test_stack_is_judged_by_both_clients(swarm: Cluster, alice: UserClient, tmp_path: Path) -> None:
    file = tmp_path / "stack.yml"
    deploy = ("stack", "deploy", "--resolve-image=never", "-c", str(file), "web")
    file.write_text(STACK % "/etc")
    assert "'host-paths'" in alice.skep(*deploy, check=False).stderr
    assert "'host-paths'" in refusal(alice, "docker", *deploy)
    file.write_text(STACK % "data")
    alice.skep(*deploy)
    assert len(wait_for_tasks(swarm[0], "web_cache", 1)) == 1


@pytest.mark.parametrize(
    "template",
    [
        {"containerspec": {"IMAGE": "busybox", "mounts": [{"source": "/", "TARGET": "/host"}]}},
        {"ContainerSpec": {"Image": "busybox", "capabilityadd": ["ALL"]}},
        {"ContainerSpec": {"Image": "busybox"}, "networks": [{"target": "host"}]},
    ],
)
def test_keys_in_another_case_are_judged_as_carried_out(
    swarm: Cluster, alice: UserClient, template: object
) -> None:
    body = {"name": "web-odd", "padding": "x" * 200_000, "tasktemplate": template}
    status, response = alice.request("POST", "/services/create", body)
    assert (status, "lacks the entitlement" in response["message"]) == (403, True)
    assert "web-odd" not in str(swarm[0].get("/services"))


def test_empty_or_ambiguous_body_is_rejected(alice: UserClient) -> None:
    container = {"Image": "busybox", "CapabilityAdd": [], "capabilityadd": ["ALL"]}
    for body in (None, {"TaskTemplate": {"ContainerSpec": container}}):
        assert alice.request("POST", "/services/create", body)[0] == 400
