"""Tasks on the nodes of a swarm: where they run, what they find, and what they outlive."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, start_all
from tests.integration.cluster.services import (
    create_service,
    remove_services,
    running_tasks,
    tasks,
    wait_for_tasks,
)
from tests.integration.cluster.swarm import join, wait_for_node_state
from tests.integration.node.node import wait_until

SLEEP = ("busybox", "sleep", "1000")
SECRET = "correct horse battery staple"


@pytest.fixture(autouse=True)
def _empty_again(swarm: Cluster) -> Iterator[None]:
    """Remove the services that a test made, and see their containers go."""
    yield
    remove_services(swarm)


def host_of(swarm: Cluster, task: dict[str, Any]) -> Host:
    """Return the host that a task runs on."""
    return next(each for each in swarm if each.info()["NodeID"] == task["NodeID"])


def container_of(swarm: Cluster, task: dict[str, Any]) -> dict[str, Any]:
    """Return `docker inspect` of a task's container, by its own host."""
    return host_of(swarm, task).inspect(task["Status"]["ContainerStatus"]["ContainerID"])


def output_of(swarm: Cluster, task: dict[str, Any]) -> str:
    """Return what a task's container has written."""
    container = task["Status"]["ContainerStatus"]["ContainerID"]
    done = host_of(swarm, task).docker("logs", container)
    return done.stdout + done.stderr


def until_ended(manager: Host, name: str, state: str) -> dict[str, Any]:
    """Return a task of a service once it has ended so."""
    ended: Callable[[], list[dict[str, Any]]] = lambda: [  # noqa: E731 - asked twice
        each for each in tasks(manager, name) if each["Status"]["State"] == state
    ]
    wait_until(lambda: bool(ended()), f"a task of {name} to be {state}", 40)
    return ended()[0]


def test_tasks_are_containers_on_all_nodes_with_the_references_names_and_labels(
    swarm: Cluster,
) -> None:
    create_service(
        swarm[0], "web", "--replicas", "3", "--label", "a=b", "--container-label", "c=d", *SLEEP
    )

    found = wait_for_tasks(swarm[0], "web", 3)

    assert 3 == len({each["NodeID"] for each in found})
    for task in found:
        shown = container_of(swarm, task)
        name = f"web.{task['Slot']}.{task['ID']}"
        assert f"/{name}" == shown["Name"]
        assert {
            "c": "d",
            "com.docker.swarm.task": "",
            "com.docker.swarm.task.id": task["ID"],
            "com.docker.swarm.task.name": name,
            "com.docker.swarm.node.id": task["NodeID"],
            "com.docker.swarm.service.id": task["ServiceID"],
            "com.docker.swarm.service.name": "web",
        } == shown["Config"]["Labels"]
        assert shown["State"]["Pid"] == task["Status"]["ContainerStatus"]["PID"]


def test_placeholders_stand_for_the_task_and_its_node(swarm: Cluster) -> None:
    create_service(
        swarm[0], "named", "--hostname", "{{.Service.Name}}-{{.Task.Slot}}",
        "--env", "WHERE={{.Node.Hostname}}",
        "busybox", "sh", "-c", "echo $(hostname) $WHERE; sleep 1000",
    )  # fmt: skip

    (task,) = wait_for_tasks(swarm[0], "named", 1)

    where = host_of(swarm, task).hostname
    wait_until(lambda: output_of(swarm, task) == f"named-1 {where}\n", "its output")


def test_task_that_mounts_dockers_socket_gets_that_of_its_node(swarm: Cluster) -> None:
    mount = "type=bind,src=/var/run/docker.sock,dst=/docker.sock,readonly"
    create_service(swarm[0], "proxy", "--mode", "global", "--mount", mount, *SLEEP)

    for task in wait_for_tasks(swarm[0], "proxy", 3):
        pid = task["Status"]["ContainerStatus"]["PID"]
        assert Path(f"/proc/{pid}/root/docker.sock").samefile(host_of(swarm, task).socket)


def test_a_secret_is_read_by_its_task_and_is_on_no_disk(swarm: Cluster) -> None:
    """Not on the workers' disks, not in inspect, and gone with the task."""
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
            lambda each=task, words=expected: output_of(swarm, each) == words,  # type: ignore[misc] # bound
            "the secret to be read",
        )
        assert SECRET not in json.dumps(container_of(swarm, task))
    for worker in workers:
        assert not holds(worker.root / "data" / "swarm", SECRET)
        assert not holds(worker.root / "data" / "engine.db", SECRET)

    manager.docker("service", "rm", "keeper")

    for host in swarm:
        directory = host.root / "exec" / "tasks"
        wait_until(
            lambda each=directory: not any(each.iterdir()),  # type: ignore[misc] # bound
            "the secret's files to go",
        )
    manager.docker("secret", "rm", "pw")
    manager.docker("config", "rm", "conf")


def holds(path: Path, text: str) -> bool:
    """Tell whether a text is in a file, or in one of a directory's."""
    files = [path] if path.is_file() else [each for each in path.rglob("*") if each.is_file()]
    return any(text.encode() in each.read_bytes() for each in files)


def test_why_a_task_failed_reaches_the_user(swarm: Cluster) -> None:
    manager = swarm[0]
    create_service(manager, "bad", "--restart-condition", "none", "busybox", "sh", "-c", "exit 7")
    create_service(manager, "absent", "--restart-condition", "none", "busybox", "/no/such/program")
    create_service(
        manager, "lost", "--restart-condition", "none", "--no-resolve-image", "127.0.0.1:1/x:y"
    )
    create_service(manager, "large", "--restart-condition", "none", "--limit-memory", "16M",
          "busybox", "sh", "-c", "exec tail -c 100000000 /dev/zero")  # fmt: skip

    assert "task: non-zero exit (7)" == until_ended(manager, "bad", "failed")["Status"]["Err"]
    assert "/no/such/program" in until_ended(manager, "absent", "failed")["Status"]["Err"]
    assert "127.0.0.1:1" in until_ended(manager, "lost", "rejected")["Status"]["Err"]
    starved = until_ended(manager, "large", "failed")["Status"]["Err"]
    assert "task: non-zero exit (137): out of memory" == starved


def test_an_unhealthy_task_is_replaced(swarm: Cluster, tmp_path: Path) -> None:
    """It falls ill when it is told to, and so does no other: a busy machine has its time."""
    manager = swarm[0]
    create_service(
        manager, "sick", "--health-cmd", "test ! -e /signs/$(hostname)",
        "--health-interval", "200ms", "--health-retries", "1", "--restart-delay", "0s",
        "--mount", f"type=bind,source={tmp_path},target=/signs", *SLEEP,
    )  # fmt: skip
    (first,) = wait_for_tasks(manager, "sick", 1)
    container = first["Status"]["ContainerStatus"]["ContainerID"]

    (tmp_path / container[:12]).touch()

    failed = until_ended(manager, "sick", "failed")
    assert first["ID"] == failed["ID"]
    assert "unhealthy container" in failed["Status"]["Err"]
    (second,) = wait_for_tasks(manager, "sick", 1)
    assert first["ID"] != second["ID"]


def test_containers_outlive_their_daemon_and_tasks_are_not_replaced(swarm: Cluster) -> None:
    """The agent finds its containers again after a crash of its own.

    The managers are away meanwhile: a daemon that takes its time is none of this test's business.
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
    assert {each["ID"] for each in before} == {each["ID"] for each in after}
    for task in after:
        assert task["Status"]["ContainerStatus"]["PID"] == container_of(swarm, task)["State"]["Pid"]


def test_tasks_go_on_without_managers_and_tell_their_end_afterwards(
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
    assert task["ID"] == until_ended(manager, "alone", "complete")["ID"]


def test_a_node_that_dies_loses_its_tasks_to_the_others_and_is_told_so_when_it_is_back(
    swarm: Cluster,
) -> None:
    manager = swarm[0]
    create_service(manager, "moved", "--replicas", "3", "--restart-delay", "0s", *SLEEP)
    (lost,) = [
        each for each in wait_for_tasks(manager, "moved", 3) if host_of(swarm, each) is swarm[2]
    ]
    swarm[2].network.unplug(2)
    try:
        wait_for_node_state(manager, swarm[2], "Down")
        wait_until(
            lambda: (
                {each["NodeID"] for each in running_tasks(manager, "moved")}
                == {host.info()["NodeID"] for host in swarm[:2]}
                and len(running_tasks(manager, "moved")) == 3
            ),
            "the tasks elsewhere",
            40,
        )
        assert swarm[2].docker("ps", "-q").stdout, "nobody has told it yet"
    finally:
        swarm[2].network.plug(2)

    wait_for_node_state(manager, swarm[2], "Ready")
    wait_until(
        lambda: (
            not any(
                each["ID"] == lost["ID"] and each["Status"]["State"] == "running"
                for each in tasks(manager, "moved")
            )
        ),
        "the lost task's end",
        40,
    )
    name = f"moved.{lost['Slot']}.{lost['ID']}"
    wait_until(
        lambda: name not in swarm[2].docker("ps", "--format", "{{.Names}}").stdout, "it to stop", 40
    )


def test_a_crash_of_a_daemon_alone_replaces_no_task(swarm: Cluster) -> None:
    """Its machine refuses connections, as only a living one does; its containers run on."""
    manager, worker = swarm[0], swarm[1]
    create_service(manager, "web", "--replicas", "3", *SLEEP)
    before = {each["ID"] for each in wait_for_tasks(manager, "web", 3)}

    worker.crash()

    try:
        sign = "session.machine_answers"
        wait_until(lambda: sign in manager.log.read_text(), "the machine to be found alive")
    finally:
        worker.start()
    wait_for_node_state(manager, worker, "Ready")
    assert before == {each["ID"] for each in tasks(manager, "web")}


def test_a_job_that_is_done_before_its_first_health_probe_runs_once(swarm: Cluster) -> None:
    probed = ("--health-cmd", "true", "--health-interval", "30s")

    done = swarm[0].docker("service", "create", "--name", "migration", "--mode", "replicated-job",
                           *probed, "busybox", "true")  # fmt: skip

    assert "job complete" in done.stdout
    assert ["complete"] == [each["Status"]["State"] for each in tasks(swarm[0], "migration")]


def test_a_node_that_comes_back_never_runs_two_containers_of_one_slot(swarm: Cluster) -> None:
    """A database would be written to by both: it is kept, or stopped before its successor starts.

    Neither ends by SIGTERM. The one that is to be replaced has a policy that knows no restarts.
    """
    manager, away = swarm[0], swarm[2]
    here = ("--constraint", f"node.hostname=={away.hostname}", *SLEEP)
    manager.docker("service", "create", "-d", "--name", "kept", *here)
    manager.docker("service", "create", "-d", "--name", "replaced", "--stop-grace-period", "3s",
                   "--restart-condition", "none", *here)  # fmt: skip
    create_service(manager, "all", "--mode", "global", *SLEEP)
    everywhere = {each["ID"] for each in wait_for_tasks(manager, "all", 3)}
    (kept,) = wait_for_tasks(manager, "kept", 1)
    (old,) = wait_for_tasks(manager, "replaced", 1)
    started = container_of(swarm, kept)["State"]["StartedAt"]

    away.network.unplug(2)
    try:
        wait_for_node_state(manager, away, "Down")
        shown = manager.docker("service", "ps", "--no-trunc", "kept").stdout
        assert f"node {away.hostname} is down" in shown
        assert "0/1" in manager.docker("service", "ls", "-f", "name=kept").stdout
    finally:
        away.network.plug(2)
    wait_for_node_state(manager, away, "Ready")
    wait_until(
        lambda: [old["ID"]] != [each["ID"] for each in running_tasks(manager, "replaced")], "it"
    )
    (new,) = wait_for_tasks(manager, "replaced", 1)

    assert [kept["ID"]] == [each["ID"] for each in tasks(manager, "kept")]
    assert everywhere == {each["ID"] for each in tasks(manager, "all")}
    assert started == container_of(swarm, kept)["State"]["StartedAt"]
    ended = container_of(swarm, old)["State"]["FinishedAt"]
    assert ended <= container_of(swarm, new)["State"]["StartedAt"]


def test_a_worker_that_leaves_takes_its_tasks_along(swarm: Cluster) -> None:
    manager, worker = swarm[0], swarm[2]
    create_service(manager, "all", "--mode", "global", *SLEEP)
    wait_for_tasks(manager, "all", 3)
    node_id = worker.info()["NodeID"]

    worker.docker("swarm", "leave")

    assert "" == worker.docker("ps", "-aq").stdout
    wait_for_tasks(manager, "all", 2)
    manager.docker("node", "rm", "--force", node_id)
    join(worker, manager, "worker")
    wait_for_tasks(manager, "all", 3)
