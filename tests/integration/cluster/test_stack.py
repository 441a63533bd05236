"""A stack of many services on three managers: deployment, faults and removal."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.cluster.docker_cli import needs_docker_cli
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import kill_all
from tests.integration.cluster.log_follower import follow_logs, task_name
from tests.integration.cluster.services import wait_for_tasks, wait_until_empty
from tests.integration.cluster.swarm import leader_of, wait_for_managers, wait_for_node_state
from tests.support.waiting import wait_until

MANAGERS = 3
HEARTBEAT = "1s"

pytestmark = needs_docker_cli(25)  # `stack deploy` of jobs

PASSWORD = "correct horse battery staple"
STACK = """
version: "3.8"
x-idle: &idle
  image: busybox
  init: true
  command: ["sleep", "100000"]
services:
  vote:
    <<: *idle
    configs: [{source: settings, target: /settings}]
    deploy:
      replicas: 3
      update_config: {parallelism: 2, order: start-first, monitor: 0s}
      restart_policy: {delay: 0s}
  redis: *idle
  worker:
    <<: *idle
    command: ["sh", "-c", "i=0; while i=$$((i+1)); do echo line $$i; sleep 1; done"]
    deploy: {replicas: 2, restart_policy: {delay: 0s}}
  db:
    <<: *idle
    command: ["sh", "-c", "echo started >> /data/rows; exec sleep 100000"]
    volumes: ["rows:/data"]
    secrets: [{source: password, target: word, mode: 0400}]
    deploy: {placement: {constraints: ["node.hostname==host1"]}}
  monitor:
    <<: *idle
    deploy: {mode: global}
  migrate:
    image: busybox
    command: ["true"]
    deploy: {mode: replicated-job, replicas: 2}
volumes: {rows: {}}
secrets: {password: {file: ./password}}
configs: {settings: {file: ./settings, template_driver: golang}}
"""
SLOTS = Counter(
    [*(f"shop_vote.{slot}" for slot in (1, 2, 3)), "shop_worker.1", "shop_worker.2"]
    + ["shop_redis.1", "shop_db.1"]
    + ["shop_monitor"] * 3
)


@pytest.fixture(scope="module")
def stack(swarm: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Provide the swarm with the stack running; on teardown, check that it is removed completely.

    Each test must leave the stack as it found it.
    """
    tmp_path = tmp_path_factory.mktemp("stack")
    (tmp_path / "stack.yml").write_text(STACK)
    (tmp_path / "password").write_text(PASSWORD)
    (tmp_path / "settings").write_text("I am {{.Service.Name}} {{.Task.Slot}}")
    swarm[0].docker("stack", "deploy", "-c", str(tmp_path / "stack.yml"), "shop")
    wait_for_slots(swarm, SLOTS)
    yield swarm
    swarm[0].docker("stack", "rm", "shop")
    wait_until_empty(swarm)
    wait_until(
        lambda: not swarm[0].docker("network", "ls", "-q", "-f", "name=shop").stdout,
        "the stack's network to go",
    )
    for kind in ("secret", "config"):
        assert swarm[0].docker(kind, "ls", "-q").stdout == ""


def slots(hosts: list[Host]) -> Counter[str]:
    """Count the running containers by slot, as the engines report them."""
    names: list[str] = []
    for host in hosts:
        names += host.docker("ps", "--format", "{{.Names}}").stdout.split()
    return Counter(
        name.rpartition(".")[0] if "monitor" not in name else "shop_monitor" for name in names
    )


def wait_for_slots(hosts: list[Host], expected: Counter[str]) -> None:
    """Wait until the container counts by slot are exactly as expected."""
    try:
        wait_until(lambda: slots(hosts) == expected, f"{expected}", 30)
    except AssertionError as error:
        output = hosts[0].docker("stack", "ps", "--no-trunc", "shop", check=False).stdout
        raise AssertionError(f"{slots(hosts)}\n{output}") from error


def containers(host: Host, service: str) -> list[str]:
    """Return the ids of a service's running containers on a host."""
    return host.docker("ps", "-q", "--no-trunc", "-f", f"name=shop_{service}").stdout.split()


def replicas(manager: Host) -> dict[str, str]:
    """Return the REPLICAS column of `docker stack services`, by service."""
    lines = manager.docker(
        "stack", "services", "shop", "--format", "{{json .}}"
    ).stdout.splitlines()
    return {row["Name"]: row["Replicas"] for row in map(json.loads, lines)}


def test_stack_runs_with_secrets_configs_volumes_and_dns(stack: Cluster) -> None:
    wait_until(lambda: replicas(stack[0])["shop_migrate"] == "0/2 (2/2 completed)", "the job's end")
    (db,) = containers(stack[1], "db")
    result = stack[1].docker(
        "exec", db, "sh", "-c",
        "cat /run/secrets/word /data/rows; ping -c1 -W5 redis >/dev/null && nslookup tasks.worker",
    )  # fmt: skip

    assert result.stdout.startswith(f"{PASSWORD}started\n")
    assert result.stdout.count("Name:\ttasks.worker") == 2
    for host in stack:
        for vote in containers(host, "vote"):
            assert host.docker("exec", vote, "cat", "/settings").stdout.startswith("I am shop_vote")
    for host in (stack[0], stack[2]):
        assert not any(
            PASSWORD.encode() in path.read_bytes()
            for path in (host.root / "data").rglob("*")
            if path.is_file() and not path.is_symlink() and "layers" not in path.parts
        ), "a secret is on a disk"


def test_drained_node_is_emptied_and_only_labelled_services_rebalance(
    stack: Cluster,
) -> None:
    manager = stack[0]
    manager.docker("node", "update", "--availability", "drain", "host2")
    wait_for_slots(stack[:2], SLOTS - Counter(["shop_monitor"]))
    wait_until(lambda: not slots([stack[2]]), "the old tasks to stop after their replacements run")
    manager.docker(
        "service", "update", "-d", "--label-add", "skep.rebalance=auto", "shop_vote"
    )  # fmt: skip

    manager.docker("node", "update", "--availability", "active", "host2")

    wait_until(lambda: len(containers(stack[2], "vote")) == 1, "a task to move", 60)
    wait_for_slots(stack, SLOTS)
    assert not containers(stack[2], "worker"), "only services with the label are rebalanced"
    manager.docker("service", "update", "-d", "--label-rm", "skep.rebalance", "shop_vote")


def test_leader_crash_reschedules_tasks_and_its_return_leaves_no_duplicates(stack: Cluster) -> None:
    """The leader's slots are filled on other nodes, unless they share its node with `db`."""
    leader = leader_of(stack)
    others = [host for host in stack if host is not leader]
    lost = slots([leader]) if leader is stack[1] else Counter(["shop_monitor"])

    leader.crash()

    wait_for_slots(others, SLOTS - lost)
    leader.start()
    wait_for_node_state(others[0], leader, "Ready")
    wait_for_managers(others[0], 3)
    wait_for_slots(stack, SLOTS)


def test_killed_monitors_and_containers_are_replaced(stack: Cluster) -> None:
    host = next(host for host in stack if containers(host, "vote"))
    before = containers(host, "vote")
    output = host.docker("inspect", "-f", "{{.State.Pid}}", before[0]).stdout

    kill_all([int(output)])

    wait_until(lambda: before[0] not in containers(host, "vote"), "its end")
    wait_for_slots(stack, SLOTS)
    monitors = [pid for pid in host.network.processes(host.number) if is_monitor(pid)]
    assert monitors
    kill_all(monitors)
    wait_for_slots(stack, SLOTS)


def is_monitor(pid: int) -> bool:
    """Return whether a process is a container's monitor."""
    try:
        return Path(f"/proc/{pid}/comm").read_text().strip() == "conmon"
    except OSError:
        return False


def test_scaling_to_50_tasks_and_back_loses_no_log_line(stack: Cluster) -> None:
    """The log has every new task from its first line, with no duplicates or gaps."""
    new_slots = Counter(f"shop_worker.{slot}" for slot in range(3, 51))

    with follow_logs(stack[0], "shop_worker") as logs:
        stack[0].docker("service", "scale", "-d", "shop_worker=50")
        wait_for_slots(stack, SLOTS + new_slots)
        worker_tasks = wait_for_tasks(stack[0], "shop_worker", 50)
        names = {task_name(task, "shop_worker") for task in worker_tasks}
        wait_until(lambda: names <= logs.line_numbers().keys(), "log lines from every task", 60)
        stack[0].docker("service", "scale", "-d", "shop_worker=2")

        wait_until(lambda: sum(slots(stack).values()) == sum(SLOTS.values()), "fewer", 60)
        assert logs.interrupt() == ""
    assert replicas(stack[0])["shop_worker"] == "2/2"
    for name, numbers in logs.line_numbers().items():
        assert numbers == list(range(1, numbers[-1] + 1)), name
