"""`skep events` on real nodes, as docs/reference/monitoring.md describes it."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.swarm import create_swarm, leader_of, wait_for_managers
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

MANAGERS = 2
NEEDS_NEW_SWARM = True
TIMEOUT_S = 60


def read_history(manager: Host, *flags: str) -> list[dict[str, Any]]:
    output = manager.skep("events", "--no-follow", "--format", "json", *flags)
    return [json.loads(line) for line in output.splitlines()]


class Reader:
    """A running `skep events`, which writes to a file."""

    def __init__(self, process: subprocess.Popen[str], output: Path) -> None:
        self.process = process
        self._output = output

    def read(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self._output.read_text().split("\n")[:-1]]

    def wait_for(self, **fields: str) -> dict[str, Any]:
        def find() -> list[dict[str, Any]]:
            return [event for event in self.read() if fields.items() <= event.items()]

        wait_until(lambda: bool(find()), f"an event with {fields}", TIMEOUT_S)
        return find()[0]


@contextmanager
def follow(manager: Host, output: Path, *flags: str) -> Iterator[Reader]:
    command = [sys.executable, "-m", "skep", "events", "-H", manager.url, "--format", "json"]
    with (
        output.open("w") as file,
        subprocess.Popen(
            [*command, *flags], stdout=file, stderr=subprocess.PIPE, text=True
        ) as process,
    ):
        try:
            yield Reader(process, output)
        finally:
            process.kill()


def create_container(host: Host, label: str) -> str:
    return host.docker("create", "--label", label, "busybox", "true").stdout.strip()


def test_failing_task_and_its_container_are_in_the_stream(swarm: Cluster, tmp_path: Path) -> None:
    assert "service create report" in shell.run(swarm[1], example("monitoring.md", "events"))

    with follow(swarm[1], tmp_path / "events", "--since", "5m", "-f", "service=report") as reader:
        task = reader.wait_for(Type="task", Action="failed")
        container = reader.wait_for(Type="container", Action="die")

    assert task["Attributes"]["exitCode"] == container["Attributes"]["exitCode"] == "3"
    assert task["Node"] == container["Node"] != ""


def test_cursor_of_the_manual_resumes_at_the_next_event(swarm: Cluster) -> None:
    output = shell.run(swarm[0], example("monitoring.md", "cursor"))

    events = [json.loads(line) for line in output.splitlines()[1:]]
    assert ("config", "create") in [(event["Type"], event["Action"]) for event in events]
    assert ("service", "create") not in [(event["Type"], event["Action"]) for event in events]


def test_death_of_the_leader_loses_and_repeats_nothing(swarm: Cluster, tmp_path: Path) -> None:
    leader = leader_of(swarm[:2])
    other = swarm[1] if leader is swarm[0] else swarm[0]
    flags = ("--since", "5m", "-f", "label=failover")
    with (
        follow(leader, tmp_path / "patient", *flags) as patient,
        follow(leader, tmp_path / "brief", *flags, "--reconnect-timeout", "1ms") as brief,
    ):
        ids = [create_container(swarm[2], "failover")]
        cursor = patient.wait_for(ID=ids[0])["Cursor"]
        brief.wait_for(ID=ids[0])

        leader.freeze()
        ids.append(create_container(swarm[2], "failover"))
        leader.crash()
        assert brief.process.wait(TIMEOUT_S) == 1
        leader.start()
        wait_for_managers(leader, 2)
        ids.append(
            leader.docker(
                "network", "create", "-d", "overlay", "--label", "failover", "net"
            ).stdout.strip()
        )
        for object_id in ids:
            patient.wait_for(ID=object_id)
        patient.wait_for(Type="gap", Action="lost", Node=leader.hostname)

    with follow(other, tmp_path / "resumed", "--cursor", cursor, "-f", "label=failover") as resumed:
        for object_id in ids[1:]:
            resumed.wait_for(ID=object_id)
    assert sorted(event["ID"] for event in patient.read() if event["ID"]) == sorted(ids)
    assert sorted(event["ID"] for event in resumed.read() if event["ID"]) == sorted(ids[1:])


def test_stopped_node_is_a_gap_until_it_returns(swarm: Cluster, tmp_path: Path) -> None:
    worker = swarm[2]
    flags = ("--since", "5m", "-f", f"node={worker.hostname}", "-f", "type=container")
    with follow(swarm[0], tmp_path / "events", *flags) as reader:
        reader.wait_for(ID=create_container(worker, "before"))

        worker.crash()
        reader.wait_for(Type="gap", Action="unreachable", Node=worker.hostname)
        worker.start()

        reader.wait_for(ID=create_container(worker, "after"))
        reader.wait_for(Type="gap", Action="lost", Node=worker.hostname)


@pytest.mark.soak
def test_node_of_release_0_2_is_a_gap() -> None:
    with hosts_on_a_lan(2, UpgradableHost) as hosts:
        manager, worker = hosts
        create_swarm(hosts, managers=1, heartbeat="5s")
        worker.change_release(cache_release("0.2.0"))

        def is_unsupported() -> bool:
            events = read_history(manager, "-f", "type=container")
            return [(gap["Action"], gap["Node"]) for gap in events if gap["Node"]] == [
                ("unsupported", worker.hostname)
            ]

        wait_until(is_unsupported, "a gap for the old node", TIMEOUT_S)
