"""Services on three managers, through the Docker CLI: create, update, reschedule and logs."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import (
    create_service,
    remove_services,
    running_tasks,
    tasks,
    wait_for_tasks,
)
from tests.integration.cluster.swarm import leader_of, nodes, wait_for_managers, wait_for_node_state
from tests.support.waiting import wait_until

MANAGERS = 3

# Exits on SIGTERM, which a bare `sleep` ignores as PID 1.
SLEEP = ("busybox", "sh", "-c", "trap exit TERM; sleep 1000 & wait")
SHORT_MONITOR = ("--update-monitor", "500ms", "--rollback-monitor", "500ms")
NO_NETWORK = ("--network", "none")


@pytest.fixture(autouse=True)
def _clean_up(swarm: Cluster) -> Iterator[None]:
    """Remove the test's services, and wait until their containers are gone."""
    yield
    wait_for_managers(swarm[0], 3)
    remove_services(swarm)


@pytest.fixture
def long_heartbeat(swarm: Cluster) -> Iterator[None]:
    """Lengthen the heartbeat, so that a slow restart does not mark a node down."""
    swarm[0].docker("swarm", "update", "--dispatcher-heartbeat", "60s")
    yield
    for host in swarm:
        if not host.daemon_pids():
            host.start()
    wait_for_managers(swarm[0], 3)
    swarm[0].docker("swarm", "update", "--dispatcher-heartbeat", "5s")


def update_state(host: Host, name: str) -> str:
    """Return a service's `UpdateStatus.State`."""
    template = "{{if .UpdateStatus}}{{.UpdateStatus.State}}{{end}}"
    return host.docker("service", "inspect", "-f", template, name, check=False).stdout.strip()


def test_cli_creates_scales_updates_rolls_back_and_removes_a_service(swarm: Cluster) -> None:
    """Without --detach, the CLI waits for each step to converge."""
    first = swarm[0]
    created = first.docker(
        "service", "create", "--name", "web", "--replicas", "3", "--log-driver", "local",
        *NO_NETWORK, *SHORT_MONITOR, *SLEEP,
    )  # fmt: skip
    assert "converged" in created.stdout
    assert "3/3" in first.docker("service", "ls").stdout

    assert "converged" in first.docker("service", "scale", "web=5").stdout
    assert {task["Slot"] for task in running_tasks(first, "web")} == {1, 2, 3, 4, 5}

    assert "converged" in first.docker("service", "update", "--env-add", "A=1", "web").stdout
    new_tasks = running_tasks(first, "web")
    assert [task["Spec"]["ContainerSpec"]["Env"] for task in new_tasks] == [["A=1"]] * 5
    assert update_state(first, "web") == "completed"

    assert "converged" in first.docker("service", "rollback", "web").stdout
    assert all("Env" not in task["Spec"]["ContainerSpec"] for task in running_tasks(first, "web"))
    assert update_state(first, "web") == "rollback_completed"
    first.docker("service", "rm", "web")
    assert first.docker("service", "ls", "-q").stdout == ""


def test_label_update_creates_no_new_tasks(swarm: Cluster) -> None:
    first = swarm[0]
    create_service(first, "web", "--replicas", "2", *NO_NETWORK, *SLEEP)
    before = {task["ID"] for task in wait_for_tasks(first, "web", 2)}

    first.docker("service", "update", "-d", "--label-add", "tier=front", "web")

    assert before == {task["ID"] for task in tasks(first, "web")}


def test_failed_update_rolls_back_automatically(swarm: Cluster) -> None:
    first = swarm[0]
    create_service(
        first, "web", "--replicas", "2", "--update-failure-action", "rollback",
        *NO_NETWORK, *SHORT_MONITOR, *SLEEP,
    )  # fmt: skip
    wait_for_tasks(first, "web", 2)

    result = first.docker("service", "update", "--args", "false", "--entrypoint", "busybox", "web")

    assert "update rolled back due to failure" in result.stdout
    assert "non-zero exit (1)" in result.stdout
    assert update_state(first, "web") == "rollback_completed"
    service_tasks = wait_for_tasks(first, "web", 2)
    assert all(task["Spec"]["ContainerSpec"]["Args"] == [*SLEEP[1:]] for task in service_tasks)


def test_update_completes_after_the_leader_is_killed(swarm: Cluster) -> None:
    """The new leader resumes the update from the replicated state."""
    first = swarm[0]
    create_service(
        first,
        "web",
        "--replicas",
        "6",
        "--update-delay",
        "300ms",
        *NO_NETWORK,
        *SHORT_MONITOR,
        *SLEEP,
    )
    wait_for_tasks(first, "web", 6)
    first.docker("service", "update", "-d", "--env-add", "A=1", "web")
    wait_until(lambda: update_state(first, "web") == "updating", "the update to begin")

    leader_of(swarm).kill_manager()

    wait_for_managers(first, 3)
    wait_until(lambda: update_state(first, "web") == "completed", "the update to end", timeout_s=60)
    service_tasks = wait_for_tasks(first, "web", 6)
    assert [task["Spec"]["ContainerSpec"]["Env"] for task in service_tasks] == [["A=1"]] * 6
    assert len({task["Slot"] for task in service_tasks}) == 6


@pytest.mark.usefixtures("long_heartbeat")
def test_graceful_leader_restart_keeps_tasks_and_paused_update(
    swarm: Cluster,
) -> None:
    """The new leader learns from the store that the node will return and the update is paused."""
    leader = leader_of(swarm)
    others = [host for host in swarm if host is not leader]
    create_service(leader, "idle", "--replicas", "3", *NO_NETWORK, *SLEEP)
    create_service(leader, "web", "--replicas", "3", *NO_NETWORK, *SHORT_MONITOR, *SLEEP)
    wait_for_tasks(leader, "web", 3)
    before = {task["ID"] for task in wait_for_tasks(leader, "idle", 3)}
    leader.docker("service", "update", "-d", "--image", "busybox:none-such", "web")
    wait_until(lambda: update_state(leader, "web") == "paused", "the update to pause", 40)

    leader.stop()

    wait_for_node_state(others[0], leader, "Disconnected")
    assert leader_of(others) in others
    assert update_state(others[0], "web") == "paused"
    leader.start()
    wait_for_node_state(others[0], leader, "Ready")
    wait_for_managers(others[0], 3)
    assert before == {task["ID"] for task in tasks(others[0], "idle")}
    assert update_state(leader, "web") == "paused"
    assert sum("none-such" not in image_of(task) for task in running_tasks(leader, "web")) == 3


def image_of(task: dict[str, Any]) -> str:
    """Return the image that a task is to run."""
    return str(task["Spec"]["ContainerSpec"]["Image"])


def test_drained_node_is_emptied_and_filled_again(swarm: Cluster) -> None:
    first, _, third = swarm
    create_service(first, "everywhere", "--mode", "global", *NO_NETWORK, *SLEEP)
    create_service(first, "web", "--replicas", "3", *NO_NETWORK, *SLEEP)
    wait_for_tasks(first, "everywhere", 3)
    wait_for_tasks(first, "web", 3)

    first.docker("node", "update", "--availability", "drain", third.hostname)

    wait_until(lambda: not third.docker("ps", "-q").stdout, "the node to be empty", timeout_s=40)
    wait_for_tasks(first, "web", 3)
    wait_for_tasks(first, "everywhere", 2)
    first.docker("node", "update", "--availability", "active", third.hostname)
    wait_for_tasks(first, "everywhere", 3)


def test_replicated_job_runs_to_completion(swarm: Cluster) -> None:
    first = swarm[0]

    result = first.docker(
        "service", "create", "--name", "job", "--mode", "replicated-job", "--replicas", "5",
        "--max-concurrent", "2", *NO_NETWORK, "busybox", "true",
    )  # fmt: skip

    assert "job complete" in result.stdout
    assert [task["Status"]["State"] for task in tasks(first, "job")] == ["complete"] * 5


def test_unsatisfied_constraint_is_reported_and_scheduled_once_met(swarm: Cluster) -> None:
    first, second, _ = swarm
    create_service(first, "web", "--constraint", "node.labels.disk==ssd", *NO_NETWORK, *SLEEP)
    wait_until(
        lambda: (
            "no suitable node (scheduling constraints not satisfied on 3 nodes)"
            in first.docker("service", "ps", "--no-trunc", "web").stdout
        ),
        "the scheduling error",
    )

    first.docker("node", "update", "--label-add", "disk=ssd", second.hostname)

    (task,) = wait_for_tasks(first, "web", 1)
    assert nodes(first)[second.hostname]["ID"].startswith(task["NodeID"][:12])
    first.docker("node", "update", "--label-rm", "disk", second.hostname)


def test_crash_loop_leaves_a_bounded_task_history(swarm: Cluster) -> None:
    first = swarm[0]
    create_service(
        first, "crash", "--replicas", "1", "--restart-delay", "0s", *NO_NETWORK, "busybox", "false"
    )

    seen: set[str] = set()

    def has_crashed_often() -> bool:
        service_tasks = tasks(first, "crash")
        seen.update(task["ID"] for task in service_tasks if task["Status"]["State"] == "failed")
        return len(seen) >= 7

    wait_until(has_crashed_often, "seven crashes", timeout_s=60)
    wait_until(lambda: len(tasks(first, "crash")) <= 6, "the history to be cut to its limit")
    assert "task: non-zero exit (1)" in first.docker("service", "ps", "--no-trunc", "crash").stdout


def test_logs_come_from_all_nodes_with_their_hostnames(swarm: Cluster) -> None:
    """The logs are read through a follower."""
    first = swarm[0]
    follower = next(host for host in swarm if host is not leader_of(swarm))
    create_service(first, "talk", "--mode", "global", *NO_NETWORK, "busybox", "sh", "-c",
                   "echo hello; echo trouble >&2; trap exit TERM; sleep 1000 & wait")  # fmt: skip
    wait_for_tasks(first, "talk", 3)

    lines: list[str] = []

    def has_all_lines() -> bool:
        result = follower.docker("service", "logs", "talk")
        lines[:] = [*result.stdout.splitlines(), *(f"! {x}" for x in result.stderr.splitlines())]
        return len(lines) == 6

    wait_until(has_all_lines, "six lines")
    for host in swarm:
        assert sum(f"@{host.hostname} " in line for line in lines) == 2
    assert sum(line.startswith("! ") and line.endswith("trouble") for line in lines) == 3
    task = running_tasks(first, "talk")[0]
    raw = first.docker("service", "logs", "--raw", "--tail", "1", task["ID"])
    assert "hello\n" in raw.stdout + raw.stderr or "trouble\n" in raw.stdout + raw.stderr


def test_followed_logs_include_new_tasks(swarm: Cluster) -> None:
    first = swarm[0]
    create_service(first, "talk", "--replicas", "1", *NO_NETWORK, "busybox", "sh", "-c",
                   "echo hello; trap exit TERM; sleep 1000 & wait")  # fmt: skip
    wait_for_tasks(first, "talk", 1)
    with (first.root / "followed").open("wb") as out:
        reader = subprocess.Popen(
            ["docker", "-H", first.url, "service", "logs", "-f", "talk"], stdout=out
        )
    try:
        log_file = first.root / "followed"
        wait_until(lambda: log_file.read_text().count("hello") == 1, "the first task's line")

        first.docker("service", "scale", "-d", "talk=4")

        wait_until(lambda: log_file.read_text().count("hello") == 4, "the others' lines", 40)
    finally:
        reader.kill()
        reader.wait()
