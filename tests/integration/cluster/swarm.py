"""Create and inspect a swarm of test hosts through the Docker CLI."""

from __future__ import annotations

import json
import secrets
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from skep.api.errors import SkepError
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, start_all
from tests.support.forking.launcher import LAUNCHER
from tests.support.waiting import wait_until

# Long enough for an election among managers that share two CPUs.
ELECTION_TIMEOUT_S = 60.0


def init_swarm(first: Host, *flags: str) -> str:
    """Run `docker swarm init` on a host; return the CLI's output."""
    return first.docker("swarm", "init", *flags).stdout


def join_token(manager: Host, role: str) -> str:
    """Return the join token of a role."""
    return manager.docker("swarm", "join-token", "-q", role).stdout.strip()


def join(host: Host, via: Host, role: str, *flags: str) -> str:
    """Join a host to the swarm in a role; return the CLI's output."""
    # On a busy machine, a fork server's first import of the manager can exceed a join's 20 s.
    LAUNCHER.preload_managers()
    address = f"{via.address}:2377"
    return host.docker("swarm", "join", "--token", join_token(via, role), *flags, address).stdout


def create_swarm(hosts: Cluster, managers: int, heartbeat: str = "1s") -> None:
    """Start all hosts, and return when they form a settled swarm with that many managers."""
    start_all(hosts)
    first, *others = hosts
    init_swarm(first, "--dispatcher-heartbeat", heartbeat)
    with ThreadPoolExecutor(len(hosts)) as pool:
        roles = ["manager"] * (managers - 1) + ["worker"] * (len(hosts) - managers)
        list(pool.map(lambda pair: join(pair[0], first, pair[1]), zip(others, roles, strict=True)))
    wait_until_settled(hosts, managers)


def wait_until_settled(hosts: Cluster, managers: int) -> None:
    """Wait until every manager knows the others and the leader, and every node can take tasks.

    A join returns earlier. Without this wait, each test would have to expect a half-built swarm.
    """
    for manager in hosts[:managers]:
        wait_for_managers(manager, managers)

    def are_ready() -> bool:
        states = [node["Status"]["State"] for node in hosts[0].get("/nodes")]
        return states == ["ready"] * len(hosts)

    wait_until(are_ready, "all nodes to be ready", ELECTION_TIMEOUT_S)
    wait_for_reports(hosts[0])


def wait_for_reports(manager: Host) -> None:
    """Wait until the leader has a recent report from every node that is not down."""

    def have_reported() -> bool:
        try:
            overview = manager.get("/cluster/overview")
        except SkepError as error:
            return "page not found" in error.message  # a release before 0.3.0
        findings = [*overview["Problems"], *overview.get("Advice", ())]  # advice at older levels
        return not any(finding["Reason"] == "node-silent" for finding in findings)

    wait_until(have_reported, "the nodes' reports", ELECTION_TIMEOUT_S)


def nodes(manager: Host) -> dict[str, dict[str, Any]]:
    """Return the rows of `docker node ls`, by hostname."""
    lines = manager.docker("node", "ls", "--format", "{{json .}}").stdout.splitlines()
    return {row["Hostname"]: row for row in map(json.loads, lines)}


def output_or_error(manager: Host, *command: str) -> str:
    """Run a Docker command that may fail; return its stdout, or else its stderr."""
    result = manager.docker(*command, check=False)
    return result.stdout.strip() or result.stderr.strip()


def change_role(manager: Host, operation: str, name: str) -> None:
    """Run `docker node promote` or `demote`, without waiting for an earlier role change."""
    manager.docker("node", operation, name)


def is_leaderless(manager: Host) -> bool:
    """Return whether a manager reports that the swarm has no leader."""
    return "The swarm does not have a leader" in output_or_error(manager, "node", "ls")


def wait_for_managers(manager: Host, count: int) -> None:
    """Wait until this manager reports `count` managers, all of them reachable voters.

    A manager that has just joined must catch up before it votes and counts towards the quorum.
    """

    def has_voters() -> bool:
        try:
            status = manager.get("/cluster/status")
        except SkepError:
            return False
        voters = [
            member for member in status["Members"] if member["IsVoter"] and member["IsReachable"]
        ]
        return bool(status["HasQuorum"]) and len(voters) == len(status["Members"]) == count

    wait_until(has_voters, f"{count} managers at {manager.hostname}", ELECTION_TIMEOUT_S)


def wait_for_node_state(manager: Host, host: Host, state: str) -> None:
    """Wait until a manager reports this state for a host."""

    def has_state() -> bool:
        return any(
            node["Status"]["State"] == state.lower()
            for node in manager.get("/nodes")
            if node.get("Description", {}).get("Hostname") == host.hostname
        )

    wait_until(has_state, f"{host.hostname} to be {state}", 60)


def write_with_retry(manager: Host, timeout_s: float = 10) -> str:
    """Create configs until a write is acknowledged; return that config's name.

    Each attempt uses a new name, because the outcome of a failed write may be unknown.
    """
    names: list[str] = []

    def is_acknowledged() -> bool:
        names.append(f"c{secrets.token_hex(4)}")
        result = manager.docker("config", "create", names[-1], "/etc/hosts", check=False)
        return result.returncode == 0

    wait_until(is_acknowledged, f"a write at {manager.hostname}", timeout_s)
    return names[-1]


def configs(manager: Host) -> set[str]:
    """Return the names of the configs that a manager lists."""
    return set(manager.docker("config", "ls", "--format", "{{.Name}}").stdout.split())


def leader_of(hosts: Sequence[Host]) -> Host:
    """Return the leader's host, as reported by the first host that knows a leader."""
    leaders: list[Host] = []

    def has_leader() -> bool:
        for host in hosts:
            result = host.docker("node", "ls", "--format", "{{json .}}", check=False)
            for row in map(json.loads, result.stdout.splitlines()):
                if row["ManagerStatus"] == "Leader":
                    leaders[:] = [host for host in hosts if host.hostname == row["Hostname"]]
                    return bool(leaders)
        return False

    wait_until(has_leader, "a leader", ELECTION_TIMEOUT_S)
    return leaders[0]
