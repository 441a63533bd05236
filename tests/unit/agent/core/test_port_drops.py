"""Rules that close published ports. tests/data/nft-rules.json has `nft -j`'s form of each."""

import json
from pathlib import Path

import pytest

from agent.core.port_drops import find_dropped_ports

RULES = json.loads((Path(__file__).parents[3] / "data/nft-rules.json").read_text())
DROP = "tcp dport 8080 drop"


@pytest.mark.parametrize(
    ("rules", "is_dropped"),
    [
        ([DROP], True),
        (["th dport 8000-8100 reject"], True),
        (["meta l4proto tcp ct original proto-dst 8080 drop"], True),
        (["ct state new tcp dport { 22, 8080 } counter drop"], True),
        (["ct state established,related accept", "iif lo accept", DROP], True),
        (["tcp dport 22 accept", DROP], True),
        (["udp dport 8080 drop"], False),
        (["ct state invalid drop"], False),
        (["tcp dport != 22 drop"], False),
        (["ip saddr 10.0.0.0/8 tcp dport 8080 drop"], False),
        (["ip saddr 10.0.0.0/8 accept", DROP], False),
    ],
)
def test_only_a_rule_that_closes_the_port_for_everybody_counts(rules, is_dropped):
    listing = {"nftables": [{"rule": {"expr": RULES[rule]}} for rule in rules]}

    dropped = find_dropped_ports(listing, {("tcp", 8080), ("udp", 53)})

    assert dropped == ({("tcp", 8080)} if is_dropped else set())
