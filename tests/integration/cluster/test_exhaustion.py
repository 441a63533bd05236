"""A machine runs out of inodes, or of entries in its conntrack table."""

from __future__ import annotations

import sys
from contextlib import suppress
from itertools import count

import pytest

from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan import run
from tests.integration.cluster.remedies import wait_for_advice
from tests.integration.cluster.services import create_service, load_busybox, tasks, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, wait_for_node_state
from tests.support.waiting import wait_until

# Closed connections stay in the table, and the kernel does not evict them for new ones.
CONNECT_UNTIL_DROPPED = """
import itertools, socket
server = socket.create_server(("0.0.0.0", 9999))
try:
    for number in itertools.count():
        address = f"127.1.{number // 250 % 250}.{number % 250 + 1}"
        with socket.create_connection((address, 9999), timeout=3):
            server.accept()[0].close()
except TimeoutError:
    pass
"""


def test_node_without_inodes_gets_no_tasks_until_some_are_freed():
    with hosts_on_a_lan(2) as hosts:
        manager, full = hosts
        full.limit_disk(48)
        run("mount", "-o", "remount,nr_inodes=5000", str(full.root / "data"))
        create_swarm(hosts, managers=1)
        load_busybox(hosts)
        (filler := full.root / "data/filler").mkdir()
        with suppress(OSError):
            for number in count():
                (filler / str(number)).touch()
        (filler / "0").unlink()  # a single free inode is of no use to a container

        wait_for_node_state(manager, full, "Disconnected")
        wait_for_advice(manager, "status", "has no inodes left")
        create_service(manager, "web", "--replicas", "2", "busybox", "sleep", "1000")
        wait_for_tasks(manager, "web", 2)

        assert [task["NodeID"] for task in tasks(manager, "web")] == [manager.info()["NodeID"]] * 2
        run("rm", "-r", str(filler))
        wait_for_node_state(manager, full, "Ready")


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_full_conntrack_table_is_reported_until_it_has_room():
    """The limit is the whole kernel's, so the test fills a node's table instead of lowering it."""
    with hosts_on_a_lan(2) as hosts:
        manager, full = hosts
        create_swarm(hosts, managers=1)
        timeout = "net.netfilter.nf_conntrack_tcp_timeout_time_wait=240"
        full.run("sysctl", "-w", timeout, "net.ipv4.tcp_max_tw_buckets=0")

        full.run(sys.executable, "-c", CONNECT_UNTIL_DROPPED)

        wait_for_advice(manager, "status", "its table of tracked connections is full")
        wait_until(lambda: "conntrack" not in manager.skep("status", check=False), "room", 400)
