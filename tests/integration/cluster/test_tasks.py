"""Tasks on swarm nodes: their containers, secrets, failures, and survival of node faults."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, start_all
from tests.integration.cluster.services import (
    container_of,
    create_service,
    host_of,
    remove_services,
    running_tasks,
    tasks,
    wait_for_tasks,
)
from tests.integration.cluster.swarm import join, wait_for_node_state
from tests.support.waiting import wait_until

SLEEP = ("busybox", "sleep", "1000")
SECRET = "correct horse battery staple"


@pytest.fixture(autouse=True)
def _clean_up(swarm: Cluster) -> Iterator[None]:
    """Remove the test's services, and wait until their containers are gone."""
    yield
    remove_services(swarm)


def output_of(swarm: Cluster, task: dict[str, Any]) -> str:
    """Return the logs of a task's container."""
    container = task["Status"]["ContainerStatus"]["ContainerID"]
    result = host_of(swarm, task).docker("logs", container)
    return result.stdout + result.stderr


def wait_for_task_state(manager: Host, name: str, state: str) -> dict[str, Any]:
    """Wait until a task of a service has this state; return the task."""
    ended: Callable[[], list[dict[str, Any]]] = lambda: [  # noqa: E731 - called twice
        task for task in tasks(manager, name) if task["Status"]["State"] == state
    ]
    wait_until(lambda: bool(ended()), f"a task of {name} to be {state}", 40)
    return ended()[0]


def test_task_containers_have_dockers_names_and_labels(
    swarm: Cluster,
) -> None:
    create_service(
        swarm[0], "web", "--replicas", "3", "--label", "a=b", "--container-label", "c=d", *SLEEP
    )

    web_tasks = wait_for_tasks(swarm[0], "web", 3)

    assert len({task["NodeID"] for task in web_tasks}) == 3
    for task in web_tasks:
        container = container_of(swarm, task)
        name = f"web.{task['Slot']}.{task['ID']}"
        assert container["Name"] == f"/{name}"
        assert container["Config"]["Labels"] == {
            "c": "d",
            "com.docker.swarm.task": "",
            "com.docker.swarm.task.id": task["ID"],
            "com.docker.swarm.task.name": name,
            "com.docker.swarm.node.id": task["NodeID"],
            "com.docker.swarm.service.id": task["ServiceID"],
            "com.docker.swarm.service.name": "web",
        }
        assert container["State"]["Pid"] == task["Status"]["ContainerStatus"]["PID"]


def test_templates_expand_to_task_and_node_values(swarm: Cluster) -> None:
    create_service(
        swarm[0], "named", "--hostname", "{{.Service.Name}}-{{.Task.Slot}}",
        "--env", "WHERE={{.Node.Hostname}}",
        "busybox", "sh", "-c", "echo $(hostname) $WHERE; sleep 1000",
    )  # fmt: skip

    (task,) = wait_for_tasks(swarm[0], "named", 1)

    hostname = host_of(swarm, task).hostname
    wait_until(lambda: output_of(swarm, task) == f"named-1 {hostname}\n", "its output")


def test_task_that_mounts_the_docker_socket_gets_its_nodes_socket(swarm: Cluster) -> None:
    mount = "type=bind,src=/var/run/docker.sock,dst=/docker.sock,readonly"
    create_service(swarm[0], "proxy", "--mode", "global", "--mount", mount, *SLEEP)

    for task in wait_for_tasks(swarm[0], "proxy", 3):
        pid = task["Status"]["ContainerStatus"]["PID"]
        assert Path(f"/proc/{pid}/root/docker.sock").samefile(host_of(swarm, task).socket)


def test_secret_is_readable_by_its_task_and_never_on_disk(swarm: Cluster) -> None:
    """The secret is not on workers' disks or in `inspect`, and is removed with the task."""
    manager, *workers = swarm
    manager.docker("secret", "create", "pw", "-", stdin=SECRET.encode())
    manager.docker("config", "create", "conf", "-", stdin=b"who={{.Service.Name}}")
    create_service(
        manager, "keeper", "--replicas", "3",
        "--secret", "source=pw,target=word,uid=33,mode=0400",
        "--config", "source=conf,target=/conf",
        "busybox", "sh", "-c",
        "cat /run/secrets/word /conf; stat -c ' %u %a' /run/secrets/word; sleep 1000",
    )  # fmt: skip

    for task in wait_for_tasks(manager, "keeper", 3):
        expected = f"{SECRET}who={{{{.Service.Name}}}} 33 400\n"
        wait_until(
            lambda task=task, text=expected: output_of(swarm, task) == text,  # type: ignore[misc] # bound
            "the secret to be read",
        )
        assert SECRET not in json.dumps(container_of(swarm, task))
    for worker in workers:
        assert not contains_text(worker.root / "data" / "swarm", SECRET)
        assert not contains_text(worker.root / "data" / "engine.db", SECRET)

    manager.docker("service", "rm", "keeper")

    for host in swarm:
        directory = host.root / "exec" / "tasks"
        wait_until(
            lambda directory=directory: not any(directory.iterdir()),  # type: ignore[misc] # bound
            "the secret's files to go",
        )
    manager.docker("secret", "rm", "pw")
    manager.docker("config", "rm", "conf")


def contains_text(path: Path, text: str) -> bool:
    """Return whether a file, or any file below a directory, contains a text."""
    files = [path] if path.is_file() else [file for file in path.rglob("*") if file.is_file()]
    return any(text.encode() in file.read_bytes() for file in files)


def test_task_status_has_the_reason_for_a_failure(swarm: Cluster) -> None:
    manager = swarm[0]
    create_service(manager, "bad", "--restart-condition", "none", "busybox", "sh", "-c", "exit 7")
    create_service(manager, "absent", "--restart-condition", "none", "busybox", "/no/such/program")
    create_service(
        manager, "lost", "--restart-condition", "none", "--no-resolve-image", "127.0.0.1:1/x:y"
    )
    create_service(manager, "large", "--restart-condition", "none", "--limit-memory", "16M",
                   "busybox", "sh", "-c", "exec tail -c 100000000 /dev/zero")  # fmt: skip

    assert (
        wait_for_task_state(manager, "bad", "failed")["Status"]["Err"] == "task: non-zero exit (7)"
    )
    assert "/no/such/program" in wait_for_task_state(manager, "absent", "failed")["Status"]["Err"]
    assert "127.0.0.1:1" in wait_for_task_state(manager, "lost", "rejected")["Status"]["Err"]
    oom_error = wait_for_task_state(manager, "large", "failed")["Status"]["Err"]
    assert oom_error == "task: non-zero exit (137): out of memory"


def test_unhealthy_task_is_replaced(swarm: Cluster, tmp_path: Path) -> None:
    """A file makes exactly one container unhealthy, so the test does not depend on timing."""
    manager = swarm[0]
    create_service(
        manager, "sick", "--health-cmd", "test ! -e /signs/$(hostname)",
        "--health-interval", "200ms", "--health-retries", "1", "--restart-delay", "0s",
        "--mount", f"type=bind,source={tmp_path},target=/signs", *SLEEP,
    )  # fmt: skip
    (first,) = wait_for_tasks(manager, "sick", 1)
    container = first["Status"]["ContainerStatus"]["ContainerID"]

    (tmp_path / container[:12]).touch()

    failed = wait_for_task_state(manager, "sick", "failed")
    assert first["ID"] == failed["ID"]
    assert "unhealthy container" in failed["Status"]["Err"]
    (second,) = wait_for_tasks(manager, "sick", 1)
    assert first["ID"] != second["ID"]


def test_containers_outlive_their_daemon_and_tasks_are_not_replaced(swarm: Cluster) -> None:
    """The agent adopts its containers again after a crash.

    The manager is down too, so that a slow restart cannot mark a node down.
    """
    manager, *workers = swarm
    create_service(manager, "steady", "--replicas", "3", *SLEEP)
    before = wait_for_tasks(manager, "steady", 3)
    manager.crash()
    for worker in workers:
        worker.crash()

    start_all(swarm)

    wait_until(lambda: bool(manager.info()["ControlAvailable"]), "the manager", 40)
    for host in swarm:
        wait_for_node_state(manager, host, "Ready")
    after = wait_for_tasks(manager, "steady", 3)
    assert {task["ID"] for task in before} == {task["ID"] for task in after}
    for task in after:
        assert task["Status"]["ContainerStatus"]["PID"] == container_of(swarm, task)["State"]["Pid"]


def test_tasks_run_without_managers_and_report_their_exit_later(
    swarm: Cluster, tmp_path: Path
) -> None:
    manager, worker = swarm[0], swarm[1]
    create_service(
        manager, "alone", "--restart-condition", "none", "--constraint", "node.hostname==host1",
        "--mount", f"type=bind,source={tmp_path},target=/signs",
        "busybox", "sh", "-c", "while [ ! -e /signs/go ]; do usleep 50000; done",
    )  # fmt: skip
    (task,) = wait_for_tasks(manager, "alone", 1)
    container = task["Status"]["ContainerStatus"]["ContainerID"]
    manager.crash()

    (tmp_path / "go").touch()

    wait_until(lambda: worker.inspect(container)["State"]["Status"] == "exited", "the end")  # type: ignore[index] # JSON
    manager.start()
    wait_until(lambda: bool(manager.info()["ControlAvailable"]), "the manager", 40)
    assert task["ID"] == wait_for_task_state(manager, "alone", "complete")["ID"]


def test_tasks_of_a_down_node_are_rescheduled_and_stopped_when_it_returns(
    swarm: Cluster,
) -> None:
    manager = swarm[0]
    create_service(manager, "moved", "--replicas", "3", "--restart-delay", "0s", *SLEEP)
    (lost,) = [
        task for task in wait_for_tasks(manager, "moved", 3) if host_of(swarm, task) is swarm[2]
    ]
    swarm[2].network.unplug(2)
    try:
        wait_for_node_state(manager, swarm[2], "Down")
        wait_until(
            lambda: (
                {task["NodeID"] for task in running_tasks(manager, "moved")}
                == {host.info()["NodeID"] for host in swarm[:2]}
                and len(running_tasks(manager, "moved")) == 3
            ),
            "the tasks elsewhere",
            40,
        )
        assert swarm[2].docker("ps", "-q").stdout, "the unplugged node still runs its task"
    finally:
        swarm[2].network.plug(2)

    wait_for_node_state(manager, swarm[2], "Ready")
    wait_until(
        lambda: (
            not any(
                task["ID"] == lost["ID"] and task["Status"]["State"] == "running"
                for task in tasks(manager, "moved")
            )
        ),
        "the lost task's end",
        40,
    )
    name = f"moved.{lost['Slot']}.{lost['ID']}"
    wait_until(
        lambda: name not in swarm[2].docker("ps", "--format", "{{.Names}}").stdout, "it to stop", 40
    )


def test_daemon_crash_on_a_live_machine_replaces_no_task(swarm: Cluster) -> None:
    """The node is only disconnected meanwhile, and its containers run on."""
    manager, worker = swarm[0], swarm[1]
    create_service(manager, "web", "--replicas", "3", *SLEEP)
    before = {task["ID"] for task in wait_for_tasks(manager, "web", 3)}
    log_size = len(manager.log.read_text())

    worker.crash()

    try:
        wait_for_node_state(manager, worker, "Disconnected")
    finally:
        worker.start_with_priority()
    wait_for_node_state(manager, worker, "Ready")
    after = {task["ID"] for task in tasks(manager, "web")}
    assert after == before, manager.log.read_text()[log_size:]


def test_job_that_exits_before_its_first_health_check_runs_once(swarm: Cluster) -> None:
    health_check = ("--health-cmd", "true", "--health-interval", "30s")

    result = swarm[0].docker("service", "create", "--name", "migration", "--mode", "replicated-job",
                           *health_check, "busybox", "true")  # fmt: skip

    assert "job complete" in result.stdout
    assert [task["Status"]["State"] for task in tasks(swarm[0], "migration")] == ["complete"]


def test_returning_node_never_runs_two_containers_of_one_slot(swarm: Cluster) -> None:
    """Two containers would corrupt a database: the old one is kept, or stopped first.

    Both services ignore SIGTERM. The service `replaced` has the restart condition `none`.
    """
    manager, offline = swarm[0], swarm[2]
    pinned = ("--constraint", f"node.hostname=={offline.hostname}", *SLEEP)
    manager.docker("service", "create", "-d", "--name", "kept", *pinned)
    manager.docker("service", "create", "-d", "--name", "replaced", "--stop-grace-period", "3s",
                   "--restart-condition", "none", *pinned)  # fmt: skip
    create_service(manager, "all", "--mode", "global", *SLEEP)
    global_task_ids = {task["ID"] for task in wait_for_tasks(manager, "all", 3)}
    (kept,) = wait_for_tasks(manager, "kept", 1)
    (old,) = wait_for_tasks(manager, "replaced", 1)
    started = container_of(swarm, kept)["State"]["StartedAt"]

    offline.network.unplug(2)
    try:
        wait_for_node_state(manager, offline, "Down")
        output = manager.docker("service", "ps", "--no-trunc", "kept").stdout
        assert f"node {offline.hostname} is down" in output
        assert "0/1" in manager.docker("service", "ls", "-f", "name=kept").stdout
    finally:
        offline.network.plug(2)
    wait_for_node_state(manager, offline, "Ready")
    wait_until(
        lambda: [old["ID"]] != [task["ID"] for task in running_tasks(manager, "replaced")], "it"
    )
    (new,) = wait_for_tasks(manager, "replaced", 1)

    assert [kept["ID"]] == [task["ID"] for task in tasks(manager, "kept")]
    assert global_task_ids == {task["ID"] for task in tasks(manager, "all")}
    assert started == container_of(swarm, kept)["State"]["StartedAt"]
    ended = container_of(swarm, old)["State"]["FinishedAt"]
    assert ended <= container_of(swarm, new)["State"]["StartedAt"]


def test_leaving_worker_removes_its_tasks(swarm: Cluster) -> None:
    manager, worker = swarm[0], swarm[2]
    create_service(manager, "all", "--mode", "global", *SLEEP)
    wait_for_tasks(manager, "all", 3)
    node_id = worker.info()["NodeID"]

    worker.docker("swarm", "leave")

    assert worker.docker("ps", "-aq").stdout == ""
    wait_for_tasks(manager, "all", 2)
    manager.docker("node", "rm", "--force", node_id)
    join(worker, manager, "worker")
    wait_for_tasks(manager, "all", 3)
