"""Counters are parsed from the files of cgroup v1, cgroup v2 and procfs."""

from __future__ import annotations

import pytest

from agent.stats.core import usage

NET_DEV = """\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop
    lo:     900       9    0    0    0     0          0         0      900       9    0    0
  eth0:12345678901   20    0    0    0     0          0         0     3000      30    0    0
"""
V2_FILES = {
    "cpu.stat": "usage_usec 2500000\nuser_usec 2000000\n",
    "memory.current": "1000\n",
    "memory.stat": "anon 500\ninactive_file 300\nactive_file 200\n",
}


def test_cgroup_v1_working_set_excludes_inactive_files_of_the_whole_tree() -> None:
    files = {
        "cpuacct.usage": "1500000000\n",
        "memory.usage_in_bytes": "1000\n",
        "memory.stat": "inactive_file 100\ntotal_inactive_file 400\n",
    }

    assert usage.parse_cgroup(files) == (1.5, 600)


def test_cgroup_v2_working_set_excludes_inactive_files() -> None:
    assert usage.parse_cgroup(V2_FILES) == (2.5, 700)


def test_cpu_is_read_without_a_memory_controller() -> None:
    assert usage.parse_cgroup({"cpu.stat": V2_FILES["cpu.stat"]}) == (2.5, 0)


def test_working_set_is_never_negative() -> None:
    assert usage.parse_cgroup({**V2_FILES, "memory.current": "200\n"}) == (2.5, 200)


@pytest.mark.parametrize("name", V2_FILES)
def test_empty_cgroup_file_is_an_error(name: str) -> None:
    with pytest.raises(ValueError, match="invalid literal"):
        usage.parse_cgroup({**V2_FILES, name: ""})


def test_host_cpu_time_excludes_idle_iowait_and_steal() -> None:
    assert usage.parse_host_cpu_s("cpu  100 20 30 9000 800 4 6 70 0 0\ncpu0 1 2 3\n") == 1.6


def test_host_memory_is_total_minus_available() -> None:
    meminfo = "MemTotal:       1000 kB\nMemFree:         100 kB\nMemAvailable:    400 kB\n"

    assert usage.parse_host_memory_bytes(meminfo) == 600 * 1024


def test_traffic_excludes_the_loopback() -> None:
    assert usage.parse_traffic(NET_DEV) == {"eth0": (12345678901, 3000)}


def test_bonded_traffic_is_counted_once() -> None:
    interfaces = ["eth0", "eth1", "bond0", "bond0.10", "veth01", "skep0"]

    assert usage.select_uplinks(interfaces, devices={"eth0", "eth1"}) == ["eth0", "eth1"]


def test_node_without_hardware_interfaces_counts_all_but_the_engines() -> None:
    interfaces = ["eth0", "veth01", "skep0", "docker_gwbridge", "br-0123"]

    assert usage.select_uplinks(interfaces, devices=()) == ["eth0"]
