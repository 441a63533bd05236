"""Rules that close published ports. tests/data/nft-rules.json has `nft -j`'s form of each."""

import json
from pathlib import Path

import pytest

from agent.host.core.port_drops import PortFlow, find_dropped_flows

RULES = json.loads((Path(__file__).parents[4] / "data/nft-rules.json").read_text())
DROP = "tcp dport 8080 drop"
TARGET_DROP = "tcp dport 8000 drop"
ORIGINAL_DROP = "meta l4proto tcp ct original proto-dst 8080 drop"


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
    dropped = find_drops(rules, "prerouting", -150, {8080})

    assert dropped == ({8080} if is_dropped else set())


@pytest.mark.parametrize(
    ("hook", "priority", "rule", "targets", "dropped"),
    [
        ("forward", 0, DROP, {8000}, set()),
        ("forward", -300, DROP, {8000}, set()),
        ("prerouting", 0, DROP, {8000}, set()),
        ("prerouting", -100, DROP, {8000}, set()),
        ("prerouting", -101, DROP, {8000}, {8000}),
        ("prerouting", -101, TARGET_DROP, {8000}, set()),
        ("prerouting", -100, TARGET_DROP, {8000}, set()),
        ("prerouting", -100, ORIGINAL_DROP, {8000}, {8000}),
        ("prerouting", -300, ORIGINAL_DROP, {8000}, set()),
        ("prerouting", 0, TARGET_DROP, {8000}, {8000}),
        ("forward", 0, TARGET_DROP, {8000, 8080}, {8000}),
        ("forward", 0, DROP, {8000, 8080}, {8080}),
        ("forward", 0, ORIGINAL_DROP, {8000, 8080}, {8000, 8080}),
        ("forward", 0, "iifname docker_gwbridge tcp dport 8000 drop", {8000}, set()),
        ("forward", 0, "meta l4proto tcp ct reply proto-dst 8080 drop", {8000}, set()),
    ],
)
def test_chain_after_destination_nat_sees_the_translated_port(
    hook, priority, rule, targets, dropped
):
    assert find_drops([rule], hook, priority, targets) == dropped


def find_drops(rules, hook, priority, targets):
    """Return the translated ports of the dropped connections to 8080/tcp."""
    listing = {"nftables": [{"rule": {"expr": RULES[rule]}} for rule in rules]}
    flows = {PortFlow("udp", 53, 53), *(PortFlow("tcp", 8080, target) for target in targets)}
    chain = {"hook": hook, "prio": priority}
    return {flow.target_port for flow in find_dropped_flows(chain, listing, flows)}
