"""The tests of ports, and the rules that open them, with real packets and real firewalls."""

import secrets
import subprocess
import sys
from contextlib import contextmanager

import pytest
from msgspec.structs import replace

from skep.api.types.nodes import NodeRole
from skep.client.machines.core.destination import Destination
from skep.client.machines.core.firewall import format_addition, format_removal
from skep.client.machines.facts import read_facts
from skep.client.machines.firewall import read_firewalls
from skep.client.machines.setup import probe
from skep.client.machines.setup.core.hosts import Host, Manager
from skep.client.machines.setup.core.plan import Planner
from skep.client.machines.ssh import SshMachine
from tests.fakes.hosts import make_cluster
from tests.integration.cluster.internet import Internet, Nat, Provider, Site
from tests.integration.cluster.lan import Lan

_DENY_ALL = {
    "node2": """nft 'table inet filter { chain input {
        type filter hook input priority 0; policy drop;
        ct state established accept; tcp dport { 22, 80, 443 } accept; }; }'""",
    "node3": """iptables-nft -A INPUT -m state --state ESTABLISHED -j ACCEPT
        iptables-nft -A INPUT -j REJECT""",
}
# Like a manager with WireGuard, it accepts connections and never answers a datagram.
_MANAGER = """
import socket, sys
tcp, udp = socket.create_server(("", 2377)), socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("", 51820))
print(flush=True)
sys.stdin.read()
"""


@contextmanager
def run_manager(lan):
    """Build a network whose first host is a manager."""
    try:
        lan.build()
        command = ["ip", "netns", "exec", lan.namespace(0), sys.executable, "-c", _MANAGER]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as manager:
            manager.stdout.readline()
            yield lan
    finally:
        lan.destroy()


@pytest.fixture
def lan():
    with run_manager(Lan(secrets.token_hex(3), 3)) as lan:
        yield lan


def open_machines(lan):
    return {
        f"node{n + 1}": SshMachine(
            Destination(f"node{n + 1}"), ["ip", "netns", "exec", lan.namespace(n), "sh", "-c"]
        )
        for n in range(lan.size)
    }


def make_planner(lan, role=None):
    machines = open_machines(lan)
    manager = Manager(name="node1", ip=lan.address(0), firewalls=())
    cluster = replace(make_cluster(), managers=[manager])
    hosts = [
        Host(name=name, facts=read_facts(machine), firewalls=read_firewalls(machine))
        for name, machine in machines.items()
        if name != manager.name
    ]
    probes = probe.probe_paths(cluster, hosts, machines)
    return Planner(cluster=cluster, hosts=hosts, probes=probes, role=role)


def test_public_address_of_a_cloud_is_found_and_a_machine_in_an_office_dials_out():
    sites = [
        Site(Provider.A),
        Site(Provider.B, Nat.MASQUERADE, "worker"),
        Site(Provider.A, Nat.ONE_TO_ONE),
        Site(Provider.B),
    ]
    with run_manager(Internet(secrets.token_hex(3), len(sites), sites=sites)) as internet:
        plan = make_planner(internet).plan()

    assert [(placement.role, placement.ip) for placement in plan.placements] == [
        ("worker", ""),
        ("manager", internet.address(2)),
        ("manager", internet.address(3)),
    ]
    assert (plan.problems, plan.warnings, plan.rules) == ([], [], {})


def test_closed_ports_are_found_and_the_planned_rules_open_them(lan):
    machines = open_machines(lan)
    for name, script in _DENY_ALL.items():
        machines[name].run(script)
    before = {name: read_firewalls(machines[name]) for name in _DENY_ALL}
    closed = make_planner(lan, NodeRole.MANAGER)
    assert [problem.split("; ")[1] for problem in closed.plan().problems] == [
        "its own nftables blocks 2377/tcp and 51820/udp",
        "its own iptables blocks 2377/tcp and 51820/udp",
    ]

    rules = replace(closed, may_open=True).plan().rules
    for name in [*rules, *rules]:
        machines[name].run("\n".join(map(format_addition, rules[name])))
    opened = make_planner(lan, NodeRole.MANAGER)
    assert (opened.probes.closed, opened.plan().rules) == ((), {})
    assert opened.probes.list_seen_ips(opened.cluster, "node2") == [lan.address(1)]
    assert machines["node2"].run("nft list ruleset").stdout.count("skep-setup") == 2

    for name in rules:
        machines[name].run("\n".join(map(format_removal, rules[name])))
        assert read_firewalls(machines[name]) == before[name]
        assert read_facts(machines[name]).ports_in_use == set()
