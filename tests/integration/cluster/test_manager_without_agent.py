"""A manager alone and a node that the chart's script joins: what Kubernetes has in two pods."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import load_busybox
from tests.integration.managers.process import ManagerProcess, ManagerResponse, wait_until

_SCRIPT = Path(__file__).parents[3] / "helm" / "skep" / "files" / "join_swarm.py"


class ManagerOnHost(ManagerProcess):
    """A manager in the network of a host that has no daemon."""

    host: Host

    @property
    def address(self) -> str:
        """Where agents reach it."""
        return f"{self.host.address}:2377"

    def _command(self, flags: Sequence[str]) -> list[str]:
        space = f"/run/netns/{self.host.network.namespace(self.host.number)}"
        return ["nsenter", f"--net={space}", *super()._command(flags)]


@pytest.fixture
def hosts() -> Iterator[tuple[Host, Host]]:
    """Lend two hosts; the second one's daemon runs."""
    with hosts_on_a_lan(2) as (first, second):
        second.start()
        yield first, second


@pytest.fixture
def manager(hosts: tuple[Host, Host], tmp_path: Path) -> Iterator[ManagerOnHost]:
    """Lend the manager on the first host, which has begun a cluster."""
    made = ManagerOnHost(tmp_path / "m1")
    made.host = hosts[0]
    try:
        assert made.start("--peer", made.address)["ready"]
        yield made
    finally:
        made.kill()


def test_tasks_run_on_joined_nodes_alone(
    hosts: tuple[Host, Host], manager: ManagerOnHost, tmp_path: Path
) -> None:
    _, node = hosts
    load_busybox([node])
    token = tmp_path / "worker-token"
    joining = subprocess.Popen(
        [sys.executable, _SCRIPT, "--token-file", token, "--address", node.address,
         "--manager", manager.address, node.socket],
    )  # fmt: skip
    try:
        # As on Kubernetes, the token comes after the script has begun to look for it.
        token.write_text(manager.get("/swarm")["JoinTokens"]["Worker"])
        wait_until(lambda: node.info()["LocalNodeState"] == "active", 60)
    finally:
        joining.kill()
        joining.wait()
    subprocess.run([sys.executable, _SCRIPT, "--check", node.socket], check=True)

    assert 400 == _activate(manager).status
    spec = {
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": "busybox", "Command": ["sleep", "600"]}},
        "Mode": {"Global": {}},
    }
    assert 201 == manager.request("POST", "/services/create", spec).status

    def states() -> list[tuple[str, str]]:
        return [(each["NodeID"], each["Status"]["State"]) for each in manager.get("/tasks")]

    wait_until(lambda: states() == [(node.info()["NodeID"], "running")], 60)


def _activate(manager: ManagerProcess) -> ManagerResponse:
    """Ask the manager to let its own node run tasks."""
    node = next(each for each in manager.get("/nodes") if each["Spec"]["Role"] == "manager")
    target = f"/nodes/{node['ID']}/update?version={node['Version']['Index']}"
    return manager.request("POST", target, {**node["Spec"], "Availability": "active"})
