"""The verdicts of ufw, firewalld, iptables and nftables, from their listings."""

import json

import pytest

from skep.api.errors import SkepError
from skep.client.machines.core.facts import Port
from skep.client.machines.core.firewall import format_removal, parse_firewalls
from skep.client.machines.core.record import FirewallRule

_UFW = """\
=== ufw
Status: active
Default: deny (incoming), allow (outgoing), deny (routed)

To                         Action      From
--                         ------      ----
22/tcp                     LIMIT IN    Anywhere
80,443/tcp (WWW Full)      ALLOW IN    Anywhere                   # site
2377/tcp                   ALLOW IN    10.0.0.0/24
2378/tcp on eth1           ALLOW IN    Anywhere
Anywhere                   ALLOW IN    192.0.2.9
6000:6007/udp              ALLOW IN    Anywhere
25                         DENY IN     Anywhere
8080/tcp (v6)              ALLOW IN    Anywhere (v6)
8081/tcp                   ALLOW OUT   Anywhere
=== iptables-nft
-P INPUT DROP
"""
_IPTABLES = """\
=== iptables-nft
-P INPUT ACCEPT
-N web
-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
-A INPUT -i lo -j ACCEPT
-A INPUT -p tcp -m state --state NEW -m tcp --dport 22 -m comment --comment "for ssh" -j ACCEPT
-A INPUT -p tcp -j web
-A INPUT -s 10.0.0.0/24 -p tcp -m tcp --dport 2377 -j ACCEPT
-A INPUT -i eth1 -p tcp -m tcp --dport 2378 -j ACCEPT
-A INPUT -p udp -m udp --dport 6000:6007 -j ACCEPT
-A INPUT -p tcp -m tcp --dport 25 -j DROP
-A INPUT -j LOG
-A INPUT -j REJECT --reject-with icmp-host-prohibited
-A web -p tcp -m multiport --dports 80,443 -j ACCEPT
-A web -j RETURN
-A web -j ACCEPT
"""


def _match(left, right):
    return {"match": {"op": "==", "left": left, "right": right}}


def _dport(protocol, right):
    return _match({"payload": {"protocol": protocol, "field": "dport"}}, right)


def _list_nftables(table="filter", family="inet"):
    place, accept = {"family": family, "table": table}, {"accept": None}
    rules = [
        [_match({"ct": {"key": "state"}}, ["established", "related"]), accept],
        [_dport("tcp", 22), _match({"ct": {"key": "state"}}, "new"), {"counter": {}}, accept],
        [_dport("tcp", "@web"), accept],
        [
            _match({"payload": {"protocol": "ip", "field": "saddr"}}, {}),
            _dport("tcp", 2377),
            accept,
        ],
        [_match({"meta": {"key": "iifname"}}, "eth1"), _dport("tcp", {"set": [2378]}), accept],
        [_dport("udp", {"range": [6000, 6007]}), accept],
        [_dport("tcp", 25), {"reject": {}}],
    ]
    items = [
        {"metainfo": {}},
        {"table": {"family": family, "name": table}},
        {"set": {**place, "name": "web", "elem": [80, 443]}},
        {"chain": {**place, "name": "in", "type": "filter", "hook": "input", "policy": "drop"}},
        *({"rule": {**place, "chain": "in", "expr": rule}} for rule in rules),
    ]
    return f"=== nftables\n{json.dumps({'nftables': items})}\n"


@pytest.mark.parametrize(
    ("listing", "tool"), [(_UFW, "ufw"), (_IPTABLES, "iptables"), (_list_nftables(), "nftables")]
)
def test_same_policy_gives_the_same_verdicts_in_each_tool(listing, tool):
    expected = {
        "open": [Port(22), Port(80), Port(443), Port(6003, "udp")],
        "limited": [Port(2377), Port(2378)],
        "closed": [Port(51820, "udp"), Port(443, "udp"), Port(8080), Port(8081)],
        "denied": [Port(25)],
    }

    [firewall] = parse_firewalls(listing)

    assert firewall.tool == tool
    for verdict, ports in expected.items():
        assert [firewall.judge(port).value for port in ports] == [verdict] * len(ports)


def test_firewalld_opens_the_ports_of_a_zone_and_of_its_services():
    [firewall] = parse_firewalls("=== firewalld public\ndefault\n6000-6007/udp\n22/tcp\n/icmp\n")

    verdicts = [firewall.judge(port).value for port in (Port(22), Port(6001, "udp"), Port(80))]
    assert (firewall.place, verdicts) == ("public", ["open", "open", "closed"])


@pytest.mark.parametrize(
    "listing",
    [
        "=== ufw\nStatus: inactive\n=== iptables-nft\n=== nftables\n",
        _list_nftables(table="skep-tunnels"),
        _list_nftables(family="ip6"),
    ],
)
def test_inactive_and_irrelevant_filters_are_left_out(listing):
    assert parse_firewalls(listing) == []


def test_damaged_record_does_not_become_a_command():
    with pytest.raises(SkepError, match="damaged"):
        format_removal(FirewallRule("nftables", Port(80), "inet filter input; flush ruleset"))
