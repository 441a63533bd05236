"""Sessions on three managers and a worker, when links break, return, or are slow."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import (
    create_service,
    remove_services,
    tasks,
    wait_for_tasks,
)
from tests.integration.cluster.swarm import leader_of, output_or_error, wait_for_managers
from tests.support.waiting import wait_until

HOSTS = 4
MANAGERS = 3
HEARTBEAT = "5s"
NEEDS_NEW_SWARM = True

_GREET = ("--network", "none", "busybox", "sh", "-c", "echo hello; sleep 3600")


@pytest.fixture(autouse=True)
def _clean_up(swarm: Cluster) -> Iterator[None]:
    yield
    swarm[0].network.heal()
    wait_for_managers(swarm[0], MANAGERS)
    remove_services(swarm)


def list_problems(manager: Host) -> dict[tuple[str, str], str]:
    """Return the messages of `skep status`, by reason and subject."""
    problems = manager.get("/cluster/overview")["Problems"]
    return {(problem["Reason"], problem["Name"]): problem["Message"] for problem in problems}


def wait_for_detour(leader: Host, host: Host) -> str:
    """Wait for the warning about a host's detour; return it."""
    key = ("leader-relayed", host.hostname)
    wait_until(lambda: key in list_problems(leader), f"the detour of {host.hostname}", 40)
    return list_problems(leader)[key]


def create_on(leader: Host, host: Host, name: str) -> str:
    """Run a service's one task on a host; return the task's id."""
    create_service(leader, name, "--constraint", f"node.hostname=={host.hostname}", *_GREET)
    return str(wait_for_tasks(leader, name, 1)[0]["ID"])


@pytest.mark.parametrize("direction", ["to the leader", "from the leader"])
def test_worker_without_a_link_to_the_leader_keeps_working(swarm: Cluster, direction: str) -> None:
    leader, worker = leader_of(swarm), swarm[-1]
    task_id = create_on(leader, worker, "old")
    sender, receiver = (worker, leader) if direction == "to the leader" else (leader, worker)

    leader.network.cut(sender.number, to=[receiver.number])

    assert f"the leader {leader.hostname} at {leader.address}, TCP port 2377" in wait_for_detour(
        leader, worker
    )
    new_id = create_on(leader, worker, "new")
    wait_until(lambda: "hello" in leader.docker("service", "logs", "new").stdout, "its log", 20)
    assert leader.docker("exec", f"new.1.{new_id}", "echo", "hi").stdout.strip() == "hi"
    assert leader.get(f"/nodes/{worker.hostname}")["Status"]["Addr"] == worker.address

    leader.network.heal()

    wait_until(lambda: not list_problems(leader), "the direct link", 40)
    assert [(task["ID"], task["DesiredState"]) for task in tasks(leader, "old")] == [
        (task_id, "running")
    ]


def test_manager_without_a_link_to_the_leader_keeps_its_tasks_and_says_so(swarm: Cluster) -> None:
    leader = leader_of(swarm)
    follower, witness = (host for host in swarm[:MANAGERS] if host is not leader)
    task_id = create_on(leader, follower, "old")

    leader.network.cut(leader.number, to=[follower.number])
    leader.network.cut(follower.number, to=[leader.number])

    assert f"through {witness.hostname}" in wait_for_detour(leader, follower)
    create_on(leader, follower, "new")
    expected = f"{follower.hostname} is cut off from the leader {leader.hostname}"
    for command in (("node", "ls"), ("service", "rm", "old")):
        wait_until(lambda c=command: expected in output_or_error(follower, *c), expected, 30)
    assert expected in list_problems(follower)["leader-unreachable", ""]

    leader.network.heal()

    wait_until(lambda: not list_problems(leader), "the direct link", 40)
    assert [(task["ID"], task["DesiredState"]) for task in tasks(leader, "old")] == [
        (task_id, "running")
    ]
