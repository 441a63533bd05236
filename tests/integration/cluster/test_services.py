"""Services on three managers, through the Docker CLI: create, update, reschedule and logs."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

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
from tests.integration.cluster.swarm import leader_of, wait_for_managers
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
