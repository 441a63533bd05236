"""Features that a cluster does not use start no process."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from pathlib import Path

import pytest

from engine.adapters import worker_main
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import read_cmdline
from tests.integration.cluster.services import wait_for_tasks
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

HOSTS = 2
NEEDS_NEW_SWARM = True
NEEDS_REAL_START = True  # a forked process has a stub beside it

STACK = """
services:
  web: {image: busybox, command: sleep 1d, stop_signal: KILL, deploy: {mode: global}}
  db:
    image: busybox
    command: sleep 1d
    stop_signal: KILL
    volumes: ["rows:/data"]
    deploy:
      labels: {skep.stateful: "true"}
      placement: {constraints: [node.role == worker]}
volumes:
  rows:
"""


def count_programs(host: Host) -> Counter[str]:
    """Count a host's processes by program, with those in its containers."""
    names = dict(zip(host.daemon_pids(), ("daemon", "manager"), strict=False))
    for pid in host.network.processes(host.number):
        words = read_cmdline(pid).decode().split("\0")
        if worker_main.__file__ in words:
            names[pid] = words[words.index(worker_main.__file__) + 1]
        names.setdefault(pid, Path(words[0]).name)
    return Counter(filter(None, names.values()))


def test_stack_without_recipes_groups_or_standby_copies_adds_only_its_containers(
    swarm: Cluster, tmp_path: Path
) -> None:
    manager = swarm[0]
    (tmp_path / "stack.yml").write_text(STACK)

    manager.skep("stack", "deploy", "-c", str(tmp_path / "stack.yml"), "plain")
    wait_for_tasks(manager, "plain_web", 2)
    wait_for_tasks(manager, "plain_db", 1)

    # `standby` holds the sockets of the containers' name servers.
    expected = [
        Counter(daemon=1, manager=1, standby=1, conmon=1, sleep=1),
        Counter(daemon=1, standby=1, conmon=2, sleep=2),
    ]
    with suppress(AssertionError):  # the comparison below shows the difference
        wait_until(lambda: [*map(count_programs, swarm)] == expected)
    assert [*map(count_programs, swarm)] == expected
    assert ["exec_create" in read_events(host) for host in swarm] == [False, False]


def read_events(host: Host) -> str:
    """Return a host's past events, which also show the commands that ran in containers."""
    return host.docker("events", "--since", "1h", "--until", "0s").stdout
