"""Services on three managers and two workers, under partitions, freezes and recovery."""

from __future__ import annotations

import socket
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.leftovers import find_swarm_leftovers
from tests.integration.cluster.log_follower import (
    PRINT_COUNTER,
    LogFollower,
    follow_logs,
    task_name,
)
from tests.integration.cluster.services import (
    create_service,
    remove_services,
    running_tasks,
    tasks,
    wait_for_tasks,
)
from tests.integration.cluster.swarm import (
    join,
    leader_of,
    nodes,
    wait_for_managers,
    wait_for_node_state,
)
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

HOSTS = 5
MANAGERS = 3
NEEDS_NEW_SWARM = True
NEEDS_REAL_START = True  # a test measures memory

# A node that stalls for this long must count as slow, not as down.
STALL_S = 3.0
NO_NETWORK = ("--network", "none")


@pytest.fixture(autouse=True)
def _clean_up(swarm: Cluster) -> Iterator[None]:
    """Heal partitions, and remove the test's services."""
    yield
    swarm[0].network.heal()
    wait_for_managers(swarm[0], MANAGERS)
    remove_services(swarm)


def containers_by_slot(hosts: list[Host], service: str) -> Counter[str]:
    """Count the running containers in each slot of a service, as the engines report them."""
    names: list[str] = []
    for host in hosts:
        output = host.docker("ps", "--format", "{{.Names}}", "-f", f"name=^{service}.").stdout
        names += output.split()
    return Counter(name.rpartition(".")[0] for name in names)


def wait_for_one_container_per_slot(hosts: list[Host], service: str, slots: int) -> None:
    """Wait until each slot has exactly one container."""
    expected = Counter(f"{service}.{slot}" for slot in range(1, slots + 1))
    wait_until(lambda: containers_by_slot(hosts, service) == expected, f"{expected}", 60)


def test_partitioned_worker_is_replaced_and_stalled_worker_is_not(swarm: Cluster) -> None:
    """Followed logs continue throughout, and no line is lost or duplicated."""
    first, *_, slow, lost = swarm
    create_service(
        first, "count", "--replicas", "5", "--restart-delay", "0s", *NO_NETWORK, *PRINT_COUNTER
    )
    before = wait_for_tasks(first, "count", 5)
    lost_id, slow_id = lost.info()["NodeID"], slow.info()["NodeID"]
    with follow_logs(first, "count") as logs:
        wait_until(lambda: len(logs.line_numbers()) == 5, "log lines from every task", 30)

        slow.freeze()
        time.sleep(STALL_S)
        slow.thaw()
        lost.network.partition(lost.number)

        wait_for_node_state(first, lost, "Down")
        wait_for_tasks(first, "count", 5)
        assert nodes(first)[slow.hostname]["Status"] == "Ready"
        survivors = [task for task in before if task["NodeID"] != lost_id]
        assert {task["ID"] for task in survivors} <= {
            task["ID"] for task in running_tasks(first, "count")
        }
        assert sum(containers_by_slot(swarm, "count").values()) == 6, (
            "the partitioned node still runs its task"
        )
        lost.network.heal()
        wait_for_node_state(first, lost, "Ready")
        wait_for_one_container_per_slot(swarm, "count", 5)
        after = running_tasks(first, "count")
        wait_for_new_log_lines(logs, [task_name(task, "count") for task in after])
        assert logs.interrupt() == ""
    assert slow_id in {task["NodeID"] for task in after}
    assert_log_is_complete(logs)


def wait_for_new_log_lines(logs: LogFollower, names: list[str]) -> None:
    """Wait until the log has another line from each of these tasks."""
    counts = {name: len(lines) for name, lines in logs.line_numbers().items()}
    wait_until(
        lambda: all(len(logs.line_numbers()[name]) > counts.get(name, 0) for name in names),
        "new log lines from every task",
        30,
    )


def test_update_continues_under_new_leader_after_partition(swarm: Cluster) -> None:
    """The old leader discards its stale state when the partition heals."""
    leader = leader_of(swarm[:MANAGERS])
    others = [host for host in swarm if host is not leader]
    followers = [host for host in swarm[:MANAGERS] if host is not leader]
    manager = followers[0]
    create_service(
        manager, "web", "--replicas", "6", "--restart-delay", "0s", "--update-delay", "200ms",
        "--update-monitor", "200ms", *NO_NETWORK, *PRINT_COUNTER,
    )  # fmt: skip
    wait_for_tasks(manager, "web", 6)
    with follow_logs(manager, "web") as logs:
        wait_until(lambda: len(logs.line_numbers()) == 6, "log lines from every task", 30)
        manager.docker("service", "update", "-d", "--env-add", "A=1", "web")
        wait_until(lambda: count_updated_tasks(manager) >= 1, "the update to begin", 30)

        leader.network.partition(leader.number)

        leader_of(followers)
        wait_until(lambda: update_state(manager) == "completed", "the update to end", 60)
        assert count_updated_tasks(manager) == 6
        leader.network.heal()
        wait_for_node_state(manager, leader, "Ready")
        wait_for_managers(manager, MANAGERS)
        wait_for_one_container_per_slot([*others, leader], "web", 6)
        assert count_updated_tasks(leader) == 6
        wait_for_new_log_lines(
            logs, [task_name(task, "web") for task in running_tasks(manager, "web")]
        )
        assert logs.interrupt() == ""
    assert_log_is_complete(logs)


def assert_log_is_complete(logs: LogFollower) -> None:
    """Assert that no line of any task was lost or duplicated."""
    for name, numbers in logs.line_numbers().items():
        assert numbers == list(range(1, numbers[-1] + 1)), name


def count_updated_tasks(host: Host) -> int:
    """Return the number of running tasks that have the updated spec."""
    return sum(
        task["Spec"]["ContainerSpec"].get("Env") == ["A=1"] for task in running_tasks(host, "web")
    )


def update_state(host: Host) -> str:
    """Return the service's `UpdateStatus.State`."""
    template = "{{if .UpdateStatus}}{{.UpdateStatus.State}}{{end}}"
    return host.docker("service", "inspect", "-f", template, "web", check=False).stdout.strip()


def test_leaving_node_drops_swarm_resources_and_can_rejoin(swarm: Cluster) -> None:
    """A global job runs on the rejoined node, and does not run again on the others."""
    manager, *_, removed, leaving = swarm
    sleep = ("busybox", "sleep", "1000")
    manager.docker("network", "create", "-d", "overlay", "--attachable", "net")
    manager.docker("secret", "create", "word", "-", stdin=b"correct horse")
    create_service(
        manager, "all", "--mode", "global", "--network", "net", "--secret", "word", *sleep
    )
    wait_for_tasks(manager, "all", HOSTS)
    for name, flags in (("mine", ()), ("guest", ("--network", "net"))):
        leaving.docker("run", "-d", "--name", name, "--stop-timeout", "0", *flags, *sleep)
    node_id = leaving.info()["NodeID"]

    leaving.docker("swarm", "leave")

    assert {*leaving.docker("ps", "--format", "{{.Names}}").stdout.split()} == {"mine", "guest"}
    assert not find_swarm_leftovers(leaving)
    wait_for_node_state(manager, leaving, "Down")
    manager.docker("node", "rm", node_id)
    manager.docker("service", "create", "-d", "--name", "job", "--mode", "global-job",
                   *NO_NETWORK, "busybox", "true")  # fmt: skip
    wait_for_completions(manager, HOSTS - 1)
    join(leaving, manager, "worker")
    wait_for_completions(manager, HOSTS)
    wait_for_tasks(manager, "all", HOSTS)

    removed_id = removed.info()["NodeID"]
    manager.docker("node", "rm", "--force", removed_id)

    wait_until(
        lambda: "was removed" in str(removed.info()["Error"]), "the node to report its removal", 30
    )
    assert removed.docker("ps", "-q").stdout, "containers keep running until the node leaves"
    wait_for_tasks(manager, "all", HOSTS - 1)
    removed.docker("swarm", "leave", "--force")
    assert not removed.docker("ps", "-aq").stdout
    assert not find_swarm_leftovers(removed)
    join(removed, manager, "worker")
    wait_for_tasks(manager, "all", HOSTS)
    leaving.docker("rm", "-f", "mine", "guest")
    remove_services(swarm)
    manager.docker("secret", "rm", "word")
    manager.docker("network", "rm", "net")


def wait_for_completions(manager: Host, count: int) -> None:
    """Wait until the job has `count` completed tasks."""
    wait_until(
        lambda: ["complete"] * count == [task["Status"]["State"] for task in tasks(manager, "job")],
        f"{count} completions",
        40,
    )


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_stalled_log_readers_and_hung_pulls_block_nothing(swarm: Cluster, role: str) -> None:
    """Clients stop reading a long log, and a registry accepts a pull but never responds."""
    *managers, loud, other = swarm
    leader = leader_of(managers)
    manager = leader if role == "leader" else next(host for host in managers if host is not leader)
    on = "--constraint=node.hostname=={}".format
    create_service(
        manager, "loud", on(loud.hostname), *NO_NETWORK,
        "busybox", "sh", "-c", "yes $(seq 30) | head -c 40000000; sleep 1000",
    )  # fmt: skip
    (task,) = wait_for_tasks(manager, "loud", 1)
    log = Path(str(loud.inspect(task["Status"]["ContainerStatus"]["ContainerID"])["LogPath"]))
    wait_until(lambda: log.stat().st_size > 40_000_000, "the long log", 60)
    before = {pid: peak_rss_kib(pid) for host in (manager, loud) for pid in host.daemon_pids()}
    with ExitStack() as stack:
        for _ in range(4):
            client = stack.enter_context(socket.socket(socket.AF_UNIX))
            client.connect(str(manager.socket))
            client.sendall(b"GET /services/loud/logs?follow=1&stdout=1 HTTP/1.1\r\nHost: x\r\n\r\n")
            assert b" 200 " in client.recv(4096)
        silent = stack.enter_context(silent_listener(other))
        port = silent.getsockname()[1]

        create_service(manager, "hung", on(other.hostname), *NO_NETWORK, "--no-resolve-image",
                       f"127.0.0.1:{port}/x:1")  # fmt: skip
        create_service(manager, "count", on(other.hostname), *NO_NETWORK, *PRINT_COUNTER)
        wait_until(lambda: "preparing" in task_states(manager, "/x:1"), "the pull to hang")
        wait_for_tasks(manager, "count", 1)
        with follow_logs(manager, "count") as logs:
            wait_until(lambda: len(logs.line_numbers()) == 1, "lines beside the long log", 30)
        manager.docker("service", "rm", "hung", "count")

        wait_until(lambda: not task_states(manager, "/x:1"), "the hung task to be gone", 30)
        after = {pid: peak_rss_kib(pid) for pid in before}
    growth_kib = {pid: after[pid] - before[pid] for pid in before}
    assert max(growth_kib.values()) < 40 << 10, growth_kib


def task_states(manager: Host, name: str) -> list[str]:
    """Return the states of the tasks that use an image, including those of removed services."""
    all_tasks: list[dict[str, Any]] = manager.get("/tasks")
    return [
        task["Status"]["State"]
        for task in all_tasks
        if name in task["Spec"]["ContainerSpec"]["Image"]
    ]


def peak_rss_kib(pid: int) -> int:
    """Return a process's peak resident memory."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:"))


@contextmanager
def silent_listener(host: Host) -> Iterator[socket.socket]:
    """Listen on a host's loopback, and never respond to connections."""
    listener = in_namespace(Path("/run/netns", host.network.namespace(host.number)), socket.socket)
    with listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        yield listener
