"""Tests of the multi-host harness itself: connectivity, partitions, crashes and cleanup."""

from __future__ import annotations

import re
import subprocess

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.leftovers import find_leftovers
from tests.integration.cluster.shaping import LinkShape
from tests.integration.node.images import busybox_archive
from tests.support.waiting import wait_until


def can_ping(a: Host, b: Host) -> bool:
    """Return whether host `a` gets a reply to a ping from host `b`."""
    netns = a.network.namespace(a.number)
    ping = ["ip", "netns", "exec", netns, "busybox", "ping", "-c1", "-W1", b.address]
    return subprocess.run(ping, capture_output=True, check=False).returncode == 0


def test_hosts_reach_each_other_unless_partitioned() -> None:
    """A ping needs both directions, so cutting one is enough to fail it."""
    with hosts_on_a_lan(3) as (first, second, third):
        lan = first.network
        wait_until(lambda: can_ping(first, second), "connectivity")

        lan.cut(1, to=[0])
        assert not can_ping(first, second)
        wait_until(lambda: can_ping(first, third), "connectivity")

        lan.partition(2)
        assert not can_ping(third, first)

        lan.heal()
        wait_until(lambda: can_ping(first, second), "connectivity")
        wait_until(lambda: can_ping(third, first), "connectivity")


def test_unplugged_host_is_unreachable() -> None:
    """Its link is down until it is plugged in again."""
    with hosts_on_a_lan(2) as (first, second):
        first.network.unplug(1)
        assert not can_ping(first, second)

        first.network.plug(1)
        wait_until(lambda: can_ping(first, second), "connectivity")


def test_shaped_link_delays_limits_and_loses_packets() -> None:
    """A ping of 1,250 bytes takes 0.1 s at this rate. Afterwards the link is as before."""
    with hosts_on_a_lan(2) as (first, second):
        lan = first.network
        with lan.shaped(0, 1, shape=LinkShape(rate_bps=100_000, delay_s=0.05)):
            output = first.run("busybox", "ping", "-c1", "-s1250", second.address)
        assert float(re.findall(r"time=([\d.]+) ms", output)[0]) >= 300

        with lan.shaped(0, shape=LinkShape(loss=1)):
            assert not can_ping(first, second)

        wait_until(lambda: can_ping(first, second), "connectivity")
        assert "to-eth0" not in first.run("ip", "link")


def test_hosts_have_separate_containers_and_hostnames() -> None:
    """Bridge names, subnets and container names may be the same on every host."""
    with hosts_on_a_lan(2) as hosts:
        start_all(hosts)
        for host in hosts:
            host.docker("load", stdin=busybox_archive())
            host.docker("run", "-d", "--name", "same", "-p", "80:80", "busybox", "sleep", "1000")

        names = [host.docker("info", "-f", "{{.Name}}").stdout.strip() for host in hosts]

        assert names == ["host0", "host1"]


def test_crashed_hosts_with_containers_are_cleaned_up() -> None:
    """Cleanup also runs when the test fails."""
    with pytest.raises(ZeroDivisionError), hosts_on_a_lan(1) as hosts:  # noqa: PT012 - all of it
        (host,) = hosts
        host.start()
        host.docker("load", stdin=busybox_archive())
        host.docker("run", "-d", "busybox", "sleep", "1000")
        host.crash()
        raise ZeroDivisionError

    assert find_leftovers(host.name) == {}


def test_process_started_during_the_cleanup_does_not_survive_it() -> None:
    """A daemon that sees a container die runs `runc delete`, which creates its directory again."""
    with hosts_on_a_lan(1) as (host,):
        lan = host.network
        supervisors = "for n in $(seq 50); do while :; do sleep 1000; done & done"
        host.run("sh", "-c", f"exec >&- 2>&-; {supervisors}")
        wait_until(lambda: len(lan.processes(0)) == 100, "the supervisors and their children")

        host.destroy()

        assert lan.processes(0) == []


def test_filled_disk_rejects_writes_until_freed() -> None:
    """The data root is on its own small filesystem, which can be filled to the last byte."""
    with hosts_on_a_lan(1) as (host,):
        host.limit_disk(32)
        host.start()
        host.fill_disk()

        with pytest.raises(OSError, match="No space left"):
            (host.root / "data" / "more").write_bytes(bytes(4096))

        host.free_disk()
        (host.root / "data" / "more").write_bytes(bytes(4096))
