"""Real file systems that hang, fail or are busy, and a damaged task database."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from tests.chaos.disks import Disk
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.services import create_service, load_busybox, tasks, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, write_with_retry
from tests.support.waiting import wait_until

SLEEP = ("busybox", "sleep", "10000")
_LOAD = 40
_LOAD_S = 180
_ALARMS = ("raft.role", "node.down", "raft.disk_hung", "disk.takes_no_tasks")


def list_reasons(host: Host) -> set[str]:
    return {finding["Reason"] for finding in host.get("/cluster/overview")["Problems"]}


def test_sole_manager_names_its_hung_disk_recovers_and_names_its_dead_disk() -> None:
    with hosts_on_a_lan(1) as (host,):
        disk = Disk(host.root / "disk.img", host.root / "data")
        create_swarm([host], managers=1, heartbeat="5s")

        with disk.hung():
            expected = {"disk-hung", "leader-cannot-write"}
            wait_until(lambda: expected <= list_reasons(host), "the findings", 60)
            assert "nothing can change" in host.skep("status", check=False)
            assert "a write has taken over" in host.skep("doctor", check=False)

        write_with_retry(host, 30)
        wait_until(lambda: not list_reasons(host), "no finding", 60)
        disk.fail()
        cause = f"the disk of {host.root / 'data'} fails"
        wait_until(lambda: cause in host.skep("status", check=False), "the dead disk", 60)


def test_advice_for_a_damaged_task_database_keeps_the_containers() -> None:
    with hosts_on_a_lan(1) as (host,):
        create_swarm([host], managers=1, heartbeat="1m")
        load_busybox([host])
        create_service(host, "app", *SLEEP)
        wait_for_tasks(host, "app", 1)
        containers = host.docker("ps", "-q").stdout
        host.crash()
        directory = host.root / "data" / "swarm"
        for file in directory.glob("tasks.db*"):
            file.write_bytes(b"damaged" * 1000)
        host.start()
        wait_until(lambda: "containers stay" in host.info()["Error"], "the advice", 60)

        for file in directory.glob("tasks.db*"):
            file.unlink()
        host.crash()
        host.start()

        wait_until(lambda: "Nothing is wrong" in host.skep("status", check=False), "recovery", 60)
        assert host.docker("ps", "-q").stdout == containers


@contextmanager
def repeat_in_background(command: str, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    """Repeat a shell command for `_LOAD_S`."""
    loop = ["sh", "-c", f"while :; do {command}; done", "sh", *arguments]
    # The kernel may share the CPU by session, so that one session would count as one process.
    with subprocess.Popen(["timeout", str(_LOAD_S), *loop], start_new_session=True) as process:
        try:
            yield process
        finally:
            process.terminate()


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_load_causes_no_election_no_down_node_no_new_task_and_no_disk_finding() -> None:
    """Forty processes compete for the CPU, and one of them keeps the nodes' disk busy."""
    with hosts_on_a_lan(3) as hosts, ExitStack() as load:
        first = hosts[0]
        create_swarm(hosts, managers=3, heartbeat="5s")
        load_busybox(hosts)
        create_service(first, "app", "--replicas", "6", *SLEEP)
        wait_for_tasks(first, "app", 6)

        def observe() -> tuple[dict[str, int], dict[str, str]]:
            logs = "".join(host.log.read_text() for host in hosts)
            states = {task["ID"]: task["Status"]["State"] for task in tasks(first, "app")}
            return {event: logs.count(event) for event in _ALARMS}, states

        expected, reasons = observe(), set()
        assert expected[0]["raft.role"], "the logs must show elections"
        write = 'dd if=/dev/zero of="$1" bs=1M count=128 conv=fsync status=none'
        writer = load.enter_context(repeat_in_background(write, str(first.root / "load")))
        for _ in range(_LOAD - 1):
            load.enter_context(repeat_in_background(":"))

        while writer.poll() is None:
            write_with_retry(first, 60)
            reasons |= list_reasons(first)

        assert observe() == expected
        assert reasons & {"disk-hung", "disk-failed", "leader-cannot-write", "node-down"} == set()
