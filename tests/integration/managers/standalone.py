"""A cluster of standalone managers."""

from __future__ import annotations

from pathlib import Path

from tests.integration.managers.conftest import MakeManager, is_settled
from tests.integration.managers.process import ManagerProcess
from tests.support.waiting import wait_until


class StandaloneCluster:
    """Three managers, and the file that holds their join token."""

    def __init__(self, make: MakeManager, directory: Path) -> None:
        self.managers = [make() for _ in range(3)]
        self.token = directory / "manager-token"

    def start(self, manager: ManagerProcess) -> None:
        """Start a manager as a pod would: with the same flags for every manager and every start."""
        peers = (arg for manager in self.managers for arg in ("--peer", manager.address))
        startup = manager.start(*peers, "--join-token-file", str(self.token))
        assert startup.get("ready"), startup

    def publish_token(self) -> None:
        """Write the manager join token to the file that the other managers read."""
        self.token.write_text(self.managers[0].get("/swarm")["JoinTokens"]["Manager"])

    def start_all(self) -> None:
        """Start all managers, and wait until they form a cluster."""
        self.start(self.managers[0])
        self.publish_token()
        for manager in self.managers[1:]:
            self.start(manager)
        self.wait_until_settled()

    def wait_until_settled(self) -> None:
        """Wait until all managers are voters and are listed as ready, drained nodes."""
        wait_until(lambda: all(is_settled(manager, 3) for manager in self.managers), timeout_s=40)
        wait_until(lambda: _node_states(self.managers[0]) == [("drain", "ready")] * 3, timeout_s=40)


def _node_states(manager: ManagerProcess) -> list[tuple[str, str]]:
    response = manager.request("GET", "/nodes")
    nodes = response.json() if response.status == 200 else []
    return [(node["Spec"]["Availability"], node["Status"]["State"]) for node in nodes]
