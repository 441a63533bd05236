"""The checks of machines before a setup."""

import pytest
from msgspec.structs import replace

from skep.api.swarm_errors import CloneRefused
from skep.api.types.swarm import PeerNode, SwarmInfo
from skep.client.machines.core.facts import Port
from skep.client.machines.core.record import Record
from skep.client.machines.setup.core.checks import find_problems, find_warnings
from skep.client.machines.setup.core.hosts import Cluster
from tests.fakes.hosts import make_cluster, make_host, make_membership, make_node


@pytest.mark.parametrize(
    ("facts", "text"),
    [
        ({"system": "fedora41", "system_name": "Fedora 41"}, "it runs Fedora 41"),
        ({"architecture": "armhf"}, "no package for armhf"),
        ({"has_systemd": False}, "systemd"),
        ({"kernel_modules": frozenset({"overlay", "veth", "bridge"})}, "lacks nf_tables, vxlan"),
        ({"has_tun": False}, "/dev/net/tun"),
        ({"free_bytes": 300 << 20}, "300 MiB free"),
        ({"clock_offset_s": -600}, "600 s behind the cluster's"),
        ({"hostname": "Node1"}, "the node id1 has the same host name"),
        ({"packages": {"skep": "0.3.0~debian12"}}, "Skep 0.3.0, but the cluster needs 0.4.0"),
        ({"programs": {"apt-get": "", "skep": "/usr/local/bin/skep"}}, "not from the package"),
        ({"has_swarm_state": True}, "state of a swarm"),
        ({"is_in_docker_swarm": True, "ports_in_use": {Port(2377)}}, "swarm of Docker"),
        ({"ports_in_use": {Port(51820, "udp"), Port(22)}}, "another program uses 51820/udp:"),
    ],
)
def test_each_fault_is_one_problem_that_names_its_machine(facts, text):
    [problem] = find_problems(make_cluster(), [make_host(2), make_host(3, facts)])

    assert problem.startswith("root@node3: ")
    assert text in problem


def test_clock_is_compared_with_the_cluster_and_not_with_the_client():
    cluster = replace(make_cluster(), clock_offset_s=3600)

    assert find_problems(cluster, [make_host(2, {"clock_offset_s": 3605})]) == []


def test_first_machine_gets_only_warnings_for_its_clock_and_a_web_server():
    host = make_host(1, {"clock_offset_s": 3600, "ports_in_use": {Port(80)}})

    assert find_problems(Cluster(), [host]) == []
    assert len(list(find_warnings(Cluster(), host))) == 2


@pytest.mark.parametrize(("boot_id", "text"), [("2", "same machine"), ("3", "same host name")])
def test_two_machines_with_one_name_are_told_from_one_machine_with_two_names(boot_id, text):
    hosts = [make_host(2), make_host(3, {"hostname": "node2", "boot_id": boot_id})]

    [problem] = find_problems(make_cluster(), hosts)

    assert text in problem


def test_node_of_this_cluster_passes_with_its_own_name_and_ports():
    host = make_host(2, {"ports_in_use": {Port(2378)}}, swarm=make_membership(2))

    assert find_problems(make_cluster(make_node(2)), [host]) == []


@pytest.mark.parametrize(
    ("joining", "manager", "is_refused"),
    [("", "10.0.0.1", True), ("cluster", "10.9.9.9", True), ("cluster", "10.0.0.1", False)],
)
def test_only_an_interrupted_join_to_this_cluster_may_be_ended(joining, manager, is_refused):
    swarm = make_membership(2, RemoteManagers=[PeerNode("x", f"{manager}:2377")])
    host = make_host(2, swarm=swarm, record=Record(version=1, joining=joining))

    problems = find_problems(make_cluster(), [host])

    assert ["another swarm" in problem for problem in problems] == [True] * is_refused


@pytest.mark.parametrize(
    ("name", "argument"), [("admin@node2", "admin@node2"), ("node2", "ssh://node2")]
)
def test_removed_machine_is_advised_a_command_that_needs_no_docker_there(name, argument):
    host = replace(make_host(2, swarm=make_membership(2)), name=name)

    [problem] = find_problems(make_cluster(), [host])

    assert f"run `skep node rm {argument}` on this computer" in problem
    assert "docker -H" not in problem


@pytest.mark.parametrize(("hostname", "count"), [("node3", 0), ("node2", 1)])
def test_refused_clone_needs_only_a_name_of_its_own(hostname, count):
    swarm = SwarmInfo(LocalNodeState="error", Error=CloneRefused("node2", "10.0.0.2").message)
    facts = {"hostname": hostname, "has_swarm_state": True, "is_daemon_running": True}

    problems = find_problems(make_cluster(make_node(2)), [make_host(3, facts, swarm=swarm)])

    assert [problem.endswith("set-hostname NAME`") for problem in problems] == [True] * count
