"""Addresses, roles and firewall rules, from the tests of the ports."""

import pytest

from skep.api.types.nodes import NodeRole
from skep.client.machines.core.facts import Address, Login
from skep.client.machines.core.record import Record
from skep.client.machines.setup.core.paths import (
    Probes,
    list_paths_to_hosts,
    list_paths_to_managers,
)
from skep.client.machines.setup.core.plan import Planner, plan_first_node
from tests.fakes.hosts import make_cluster, make_host, make_membership, make_node, make_ufw

_ROUTER = "93.184.216.34"


def plan(cluster, hosts, is_closed=lambda _: False, seen=None, **options):
    def send(paths):
        paths = list(paths)
        opened = {p: (seen or {}).get(p.source, "") for p in paths if not is_closed(p)}
        return Probes(opened, tuple(filter(is_closed, paths)))

    probes = send(list_paths_to_managers(cluster, hosts))
    probes |= send(list_paths_to_hosts(cluster, hosts, probes))
    return Planner(cluster=cluster, hosts=hosts, probes=probes, **options).plan()


def list_roles(result):
    return "".join(placement.role[0] for placement in result.placements)


def list_ports(result):
    return {name: [str(rule.port) for rule in rules] for name, rules in result.rules.items()}


@pytest.mark.parametrize(
    ("manager_count", "roles"), [(1, "w"), (1, "mm"), (1, "mmw"), (2, "mw"), (3, "ww"), (4, "w")]
)
def test_machines_become_managers_only_if_that_leads_to_three(manager_count, roles):
    cluster = make_cluster(*(make_node(n, "manager") for n in range(2, manager_count + 1)))

    result = plan(cluster, [make_host(10 + n) for n in range(len(roles))])

    assert (list_roles(result), result.problems, result.rules) == (roles, [], {})


def test_machine_behind_nat_dials_out_and_its_companion_stays_a_worker_too():
    hosts = [make_host(2), make_host(3, firewalls=make_ufw())]

    result = plan(
        make_cluster(),
        hosts,
        lambda path: path.target == "root@node3",
        seen={"root@node3": _ROUTER},
        may_open=True,
    )

    assert [(p.role, p.ip, p.reason) for p in result.placements] == [
        ("worker", "10.0.0.2", "two managers would be less safe than one"),
        ("worker", "", f"it is behind NAT at {_ROUTER}, where no other node can dial it"),
    ]
    assert (result.problems, list_ports(result)) == ([], {"root@node3": ["80/tcp", "443/tcp"]})


@pytest.mark.parametrize("working", ["192.168.1.2", _ROUTER])
def test_address_that_the_others_reach_is_chosen(working):
    addresses = (Address("10.0.0.2", "eth0"), Address("192.168.1.2", "eth1"))
    host = make_host(2, {"addresses": addresses}, login=Login(dialled_ips=(_ROUTER,)))

    result = plan(make_cluster(), [host], lambda p: p.target == host.name and p.ip != working)

    assert result.placements[0].ip == working


def test_own_firewall_is_opened_with_consent_and_otherwise_named_with_its_rules():
    hosts = [make_host(2), make_host(3, firewalls=make_ufw("80/tcp  ALLOW IN  Anywhere"))]
    arguments = make_cluster(), hosts, lambda path: path.target == "root@node3"

    opened, unopened = plan(*arguments, may_open=True), plan(*arguments)
    asked = plan(*arguments, role=NodeRole.MANAGER)

    assert list_roles(opened) == "mm"
    assert list_ports(opened) == {"root@node3": ["2377/tcp", "51820/udp", "443/tcp"]}
    assert (list_roles(unopened), unopened.problems) == ("ww", [])
    assert asked.problems == [
        "root@node3 cannot be a manager: node1, root@node2 cannot reach it at 10.0.0.3; its own "
        "ufw blocks 2377/tcp and 51820/udp; use --open-firewall, or run there: ufw allow 2377/tcp "
        "comment skep-setup; ufw allow 51820/udp comment skep-setup"
    ]


@pytest.mark.parametrize(
    ("firewalls", "text"),
    [
        ((), "so allow 2377/tcp outside it"),
        (None, "allow 2377/tcp in its own firewall, and in any outside it"),
        (make_ufw("2377  DENY IN  Anywhere"), "a rule of your own in its ufw refuses 2377/tcp"),
    ],
)
def test_closed_port_of_a_manager_that_no_rule_can_open_is_a_problem(firewalls, text):
    result = plan(
        make_cluster(firewalls=firewalls),
        [make_host(2)],
        lambda path: path.target == "node1" and path.port.number == 2377,
        may_open=True,
    )

    assert [text in problem for problem in result.problems] == [True]
    assert result.rules == {}


@pytest.mark.parametrize(("closed", "count"), [({"node1"}, 0), ({"node1", "root@node2"}, 1)])
def test_wireguard_needs_one_open_direction(closed, count):
    result = plan(
        make_cluster(), [make_host(2)], lambda p: p.target in closed and p.port.protocol == "udp"
    )

    assert (len(result.problems), len(result.warnings)) == (count, 1 - count)


def test_worker_without_wireguard_must_be_reachable():
    cluster = make_cluster(has_wireguard=False)

    [problem] = plan(cluster, [make_host(2)], lambda path: path.port.number == 4789).problems

    assert "allow 4789/udp outside it" in problem


def test_vxlan_port_is_never_opened_to_every_address():
    cluster, host = make_cluster(has_wireguard=False), make_host(2, firewalls=make_ufw())

    result = plan(cluster, [host], lambda path: path.target == host.name, may_open=True)

    [problem] = result.problems
    assert "blocks 4789/udp; 4789/udp has no authentication, so allow it only from" in problem
    assert list_ports(result) == {host.name: ["2378/tcp", "80/tcp", "443/tcp"]}
    assert "4789/udp" not in list_ports(plan_first_node(cluster, host, "10.0.0.2"))[host.name]


def test_firewall_that_admits_the_nodes_gets_no_wider_rule():
    firewalls = make_ufw("Anywhere  ALLOW IN  10.0.0.0/24", "80,443/tcp  ALLOW IN  192.0.2.0/24")

    assert plan(make_cluster(), [make_host(2, firewalls=firewalls)], may_open=True).rules == {}


@pytest.mark.parametrize(("joining", "roles"), [("", "ww"), ("cluster", "mm")])
def test_repeat_promotes_only_the_workers_of_an_unfinished_command(joining, roles):
    record = Record(version=1, joining=joining)
    hosts = [make_host(n, swarm=make_membership(n), record=record) for n in (2, 3)]

    assert list_roles(plan(make_cluster(make_node(2), make_node(3)), hosts)) == roles


def test_manager_is_not_demoted():
    host = make_host(2, swarm=make_membership(2))

    [problem] = plan(make_cluster(make_node(2, "manager")), [host], role=NodeRole.WORKER).problems

    assert "docker node demote node2" in problem


def test_first_node_gets_rules_for_its_peers_and_the_gateway_but_keeps_the_users_denial():
    host = make_host(1, firewalls=make_ufw("80/tcp  DENY IN  Anywhere"))

    result = plan_first_node(make_cluster(), host, "10.0.0.1")

    assert list_ports(result) == {"root@node1": ["2377/tcp", "51820/udp", "443/tcp"]}
    assert result.warnings == [
        "root@node1: a rule of your own in its ufw refuses 80/tcp, and stays"
    ]
