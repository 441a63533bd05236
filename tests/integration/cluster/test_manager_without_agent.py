"""A standalone manager, and a node joined by the Helm chart's script, as in two pods."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.manager_on_host import ManagerOnHost
from tests.integration.cluster.services import load_busybox
from tests.integration.managers.process import ManagerProcess, ManagerResponse
from tests.manual import shell
from tests.support.waiting import wait_until

_SCRIPT = Path(__file__).parents[3] / "helm" / "skep" / "files" / "join_swarm.py"
_API = "tcp://127.0.0.1:2375"  # in the network namespace of the manager's host


@pytest.fixture
def hosts() -> Iterator[tuple[Host, Host]]:
    """Provide two hosts; the second one's daemon runs."""
    with hosts_on_a_lan(2) as (first, second):
        second.start()
        yield first, second


@pytest.fixture
def manager(hosts: tuple[Host, Host], tmp_path: Path) -> Iterator[ManagerOnHost]:
    """Provide a manager on the first host that has bootstrapped a cluster."""
    manager = ManagerOnHost(tmp_path / "m1")
    manager.host = hosts[0]
    try:
        assert manager.start("--peer", manager.address, "--host", _API)["ready"]
        yield manager
    finally:
        manager.kill()


def test_tasks_run_only_on_joined_nodes_and_are_reached_through_the_manager(
    hosts: tuple[Host, Host], manager: ManagerOnHost, tmp_path: Path
) -> None:
    manager_host, node = hosts
    load_busybox([node])
    token = tmp_path / "worker-token"
    join_script = subprocess.Popen(
        [sys.executable, _SCRIPT, "--token-file", token, "--address", node.address,
         "--manager", manager.address, node.socket],
    )  # fmt: skip
    try:
        # As on Kubernetes, the token appears after the script has started to poll for it.
        token.write_text(manager.get("/swarm")["JoinTokens"]["Worker"])
        wait_until(lambda: node.info()["LocalNodeState"] == "active", timeout_s=60)
    finally:
        join_script.kill()
        join_script.wait()
    subprocess.run([sys.executable, _SCRIPT, "--check", node.socket], check=True)

    assert _activate(manager).status == 400
    spec = {
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": "busybox", "Command": ["sleep", "600"]}},
        "Mode": {"Global": {}},
    }
    assert manager.request("POST", "/services/create", spec).status == 201

    def states() -> list[tuple[str, str]]:
        return [(task["NodeID"], task["Status"]["State"]) for task in manager.get("/tasks")]

    wait_until(lambda: states() == [(node.info()["NodeID"], "running")], timeout_s=60)

    name = f"web.{node.info()['NodeID']}"
    output = shell.run(manager_host, f"echo hello | docker -H {_API} exec -i {name} cat")
    assert output == "hello\n"
    assert "No such container" in shell.run(manager_host, f"docker -H {_API} top web.1", 1)
    events = shell.run(manager_host, f"skep events -H {_API} --no-follow -f service=web")
    assert f"{node.hostname} container start {name}" in events

    service = "{build: {dockerfile_inline: FROM busybox}, deploy: {replicas: 0}}"
    deploy = f"echo 'services: {{a: {service}}}' | skep stack deploy -H {_API} -c - app"
    assert f"Building app-a for linux/amd64 on {node.hostname}" in shell.run(manager_host, deploy)
    assert "Building" not in shell.run(manager_host, deploy)


def _activate(manager: ManagerProcess) -> ManagerResponse:
    """Ask the manager to let its own node run tasks."""
    node = next(node for node in manager.get("/nodes") if node["Spec"]["Role"] == "manager")
    target = f"/nodes/{node['ID']}/update?version={node['Version']['Index']}"
    return manager.request("POST", target, {**node["Spec"], "Availability": "active"})
