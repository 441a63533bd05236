"""A database's volume never gets a second server, whichever way a container starts."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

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
from tests.support.waiting import wait_until

HOSTS = 1

_PROJECT = """
name: notes
services:
  db:
    image: busybox
    init: true
    command: sh -c 'echo task >>/data/starts; exec sleep 100000'
    volumes: [pg:/data]
    deploy: {update_config: {monitor: 0s}, restart_policy: {delay: 100ms}}
volumes: {pg: }
"""
_COMPOSE = "--label=com.docker.compose.project=notes"
_REASON = "the volume notes_pg, to which the container old outside the swarm can write"


@pytest.fixture
def host(swarm: Cluster) -> Iterator[Host]:
    yield swarm[0]
    swarm[0].remove_containers()
    remove_services(swarm)
    swarm[0].skep("claim", "release", "notes_pg", check=False)
    swarm[0].docker("volume", "rm", "notes_pg")


@pytest.fixture
def stack_args(tmp_path: Path) -> tuple[str, ...]:
    (tmp_path / "compose.yaml").write_text(_PROJECT)
    return "--resolve-image=never", "-c", str(tmp_path / "compose.yaml")


def run_container(host: Host, name: str, *options: str, mode: str = "rw", check: bool = True):
    options = ("-d", "--init", f"--name={name}", f"-vnotes_pg:/data:{mode}", *options)
    return host.docker("run", *options, "busybox", "sleep", "100000", check=check)


def count_starts(host: Host) -> int:
    command = ("run", "--rm", "-vnotes_pg:/data:ro", "busybox", "cat", "/data/starts")
    return len(host.docker(*command, check=False).stdout.split())


def run_skep(host: Host, command: str, *args: str) -> tuple[int, str]:
    """Return the exit code and all output of a command."""
    argv = [sys.executable, "-m", "agent", *command.split(), "-H", host.url, *args]
    result = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
    return result.returncode, result.stdout + result.stderr


def wait_for_plan(host: Host, stack_args: tuple[str, ...], *, is_refused: bool) -> None:
    wait_until(
        lambda: (_REASON in run_skep(host, "stack plan", *stack_args)[1]) == is_refused,
        "the node's report of its volumes",
    )


def test_deploy_is_refused_until_the_compose_container_is_removed(host, stack_args) -> None:
    run_container(host, "old", _COMPOSE, "--restart=always")
    run_container(host, "backup", _COMPOSE, "--restart=always", mode="ro")
    wait_for_plan(host, stack_args, is_refused=True)
    host.docker("stop", "old")  # it would return at the next boot

    code, output = run_skep(host, "stack deploy", *stack_args)

    assert (code, host.get("/services")) == (1, [])
    assert f"{_REASON}: remove that container with `docker compose down`" in output
    host.docker("rm", "old")
    wait_for_plan(host, stack_args, is_refused=False)
    host.skep("stack", "deploy", *stack_args)
    assert count_starts(host) == 1


def test_deploy_fails_beside_a_container_that_the_plan_cannot_see(host, stack_args) -> None:
    run_container(host, "old")

    code, output = run_skep(host, "stack deploy", "--deadline=8s", *stack_args)

    assert _REASON in output
    assert (code != 0, count_starts(host)) == (True, 0)


def test_restarted_task_waits_for_a_debug_container(host, stack_args) -> None:
    host.skep("stack", "deploy", *stack_args)
    run_container(host, "old")
    (task,) = running_tasks(host, "notes_db")

    host.docker("kill", task["Status"]["ContainerStatus"]["ContainerID"])

    wait_until(
        lambda: _REASON in tasks(host, "notes_db")[0]["Status"].get("Err", ""), "the task to wait"
    )
    assert _REASON in host.skep("status", check=False)
    assert count_starts(host) == 1
    host.docker("stop", "old")
    (task,) = wait_for_tasks(host, "notes_db", 1)
    assert (task["Status"].get("Err", ""), count_starts(host)) == ("", 2)


def test_second_server_is_refused_beside_the_task_but_tools_run(host, stack_args) -> None:
    host.skep("stack", "deploy", *stack_args)

    results = [
        run_container(host, "compose", _COMPOSE, check=False),
        run_container(host, "restarting", "--restart=unless-stopped", check=False),
    ]

    assert all("notes_pg allows one writer, and the task notes_db.1" in r.stderr for r in results)
    run_container(host, "backup", _COMPOSE, "--restart=always", mode="ro")
    run_container(host, "shell")
    assert run_skep(host, "run", "notes_db", "touch", "/data/one-off")[0] == 0


def test_restart_keeps_the_task_and_an_ended_task_stays_down(host, stack_args) -> None:
    host.skep("stack", "deploy", *stack_args)
    (task,) = running_tasks(host, "notes_db")
    container = task["Status"]["ContainerStatus"]["ContainerID"]

    host.docker("restart", container)
    host.docker("exec", "-d", container, "httpd", "-f", "-h", "/data")

    fetch = "notes_db", "timeout", "5", "wget", "-qO-", "http://db/starts"
    wait_until(lambda: "task\ntask\n" in run_skep(host, "run", *fetch)[1], "the server's answer")
    assert [other["ID"] for other in tasks(host, "notes_db")] == [task["ID"]]
    host.docker("stop", container)
    for command in ("start", "restart"):
        assert "second writer" in host.docker(command, container, check=False).stderr
    wait_until(lambda: count_starts(host) == 3, "the replacement")
    assert len(host.docker("ps", "-q", "--filter=volume=notes_pg").stdout.split()) == 1


def test_second_server_is_refused_by_any_name_of_the_data(host, stack_args, tmp_path) -> None:
    host.skep("stack", "deploy", *stack_args)
    (tmp_path / "link").symlink_to(host.get("/volumes/notes_pg")["Mountpoint"])
    server = "sh", "-c", "echo task >>/data/starts; exec sleep 100000"

    linked = host.docker("run", "-d", f"-v{tmp_path}/link:/data", "busybox", *server, check=False)
    code, output = run_skep(host, "run", "notes_db", *server)

    assert "notes_pg allows one writer" in linked.stderr
    assert "the volume notes_pg, to which notes_db.1" in output
    assert (code != 0, count_starts(host)) == (True, 1)


def test_stateful_service_of_0_3_starts_beside_a_container(host) -> None:
    run_container(host, "old", _COMPOSE)
    options = "--label=skep.stateful=true", "--mount=src=notes_pg,dst=/data"

    create_service(host, "db", *options, "busybox", "sleep", "100000")

    wait_for_tasks(host, "db", 1)
    host.docker("rm", "-f", "old")
    remove_services([host])
    host.skep("claim", "release", "db.1")


def test_status_names_a_published_port_that_a_container_has(host) -> None:
    run_container(host, "old", "--publish=8090:80")

    create_service(host, "web", "--publish=8090:80", "busybox", "sleep", "100000")

    def is_reported() -> bool:
        return "port 8090/tcp" in host.skep("status", check=False)

    wait_until(is_reported, "the warning")
    host.docker("rm", "-f", "old")
    wait_until(lambda: not is_reported(), "the end of the warning")
