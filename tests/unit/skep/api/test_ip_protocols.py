"""Readers of nftables rules understand the numbers that nft prints without /etc/protocols."""

import pytest

from agent.host.core.input_drops import drops_port
from agent.host.core.port_drops import PortFlow, excludes_flow
from skep.client.machines.core.packet_filter import parse_nft_rule

L4PROTO = {"meta": {"key": "l4proto"}}
IP_PROTOCOL = {"payload": {"protocol": "ip", "field": "protocol"}}


def match(left, right):
    return {"op": "==", "left": left, "right": right}


@pytest.mark.parametrize(("right", "excludes"), [(6, False), ({"set": [6, 17]}, False), (17, True)])
def test_condition_on_a_published_port(right, excludes):
    assert excludes_flow(match(L4PROTO, right), PortFlow("tcp", 80, 80), 80) == excludes


@pytest.mark.parametrize(("accepted", "drops"), [(17, False), (1, True)])
def test_input_chain(accepted, drops):
    rules = [[{"match": match(IP_PROTOCOL, accepted)}, {"accept": None}]]

    assert drops_port({"name": "c", "policy": "drop"}, lambda _: rules, 4789, "udp") == drops


def test_rule_of_a_new_machine():
    rule = parse_nft_rule([{"match": match(L4PROTO, {"set": [6, 17]})}, {"accept": None}], {})

    assert rule.protocols == ("tcp", "udp")
