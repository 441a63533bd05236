"""Rules in other programs' chains: where these refuse all, behind what people wrote, only once."""

from __future__ import annotations

from typing import Any

import pytest

from engine.core.networks.foreign_firewall import (
    add_accept_rules_text,
    is_foreign_table,
    remove_accept_rules_text,
)

PLACE = {"family": "ip", "table": "filter"}
PORT = {
    "match": {
        "op": "==",
        "left": {"payload": {"protocol": "tcp", "field": "dport"}},
        "right": 80,
    }
}
COUNTER = {"counter": {"packets": 1, "bytes": 60}}
CLOSED_PORT = [PORT, COUNTER, {"drop": None}]
USERS = [COUNTER, {"jump": {"target": "DOCKER-USER"}}]
REJECT = [COUNTER, {"xt": {"type": "target", "name": "REJECT"}}]
REJECT_OF_FIREWALLD = [{"reject": {"type": "icmpx", "expr": "admin-prohibited"}}]
ENDS = {
    "iptables": REJECT,
    "firewalld": REJECT_OF_FIREWALLD,
    "ufw": [COUNTER, {"jump": {"target": "REFUSING"}}],
    "with a comment": [{"xt": {"type": "match", "name": "comment"}}, *REJECT],
}


def opens(direction: str, name: str) -> list[dict[str, Any]]:
    """Return the expressions of a rule that lets an interface through."""
    match = {"op": "==", "left": {"meta": {"key": direction}}, "right": name}
    return [{"match": match}, COUNTER, {"accept": None}]


IN, OUT = opens("iifname", "skep0"), opens("oifname", "skep0")


def ruleset(*rules: list[dict[str, Any]], policy: str = "drop") -> dict[str, Any]:
    """Return what nft prints for a forward chain with these rules, handles from 7 on."""
    chain = {**PLACE, "name": "FORWARD", "hook": "forward", "policy": policy}
    items: list[dict[str, Any]] = [{"chain": chain}]
    for handle, expressions in enumerate(rules, 7):
        items.append({"rule": {**PLACE, "chain": "FORWARD", "handle": handle, "expr": expressions}})
    items.append({"rule": {**PLACE, "chain": "REFUSING", "handle": 99, "expr": REJECT}})
    return {"nftables": items}


def test_a_dropping_chain_is_opened_both_ways_behind_its_rules() -> None:
    """In the form that iptables shows as its own; what a person closed stays closed."""
    assert add_accept_rules_text(ruleset(USERS, CLOSED_PORT), ["skep0"]).splitlines() == [
        'add rule ip filter FORWARD iifname "skep0" counter accept',
        'add rule ip filter FORWARD oifname "skep0" counter accept',
    ]


@pytest.mark.parametrize("policy", ["accept", "drop"])
@pytest.mark.parametrize("end", ENDS.values(), ids=ENDS)
def test_a_rule_that_refuses_all_gets_ours_in_front(end: list[dict[str, Any]], policy: str) -> None:
    assert add_accept_rules_text(
        ruleset(CLOSED_PORT, end, policy=policy), ["skep0"]
    ).splitlines() == [
        'insert rule ip filter FORWARD handle 8 iifname "skep0" counter accept',
        'insert rule ip filter FORWARD handle 8 oifname "skep0" counter accept',
    ]


def test_an_accepting_chain_is_left_alone() -> None:
    """Nothing is in the way but what a person chose."""
    assert add_accept_rules_text(ruleset(USERS, CLOSED_PORT, policy="accept"), ["skep0"]) == ""


@pytest.mark.parametrize(
    "rules", [(IN, OUT), (CLOSED_PORT, IN, opens("iifname", "br1"), OUT), (USERS, IN, OUT, REJECT)]
)
def test_what_is_open_is_not_opened_again(rules: tuple[list[dict[str, Any]], ...]) -> None:
    """Every change of the ruleset asks, ours too."""
    assert add_accept_rules_text(ruleset(*rules), ["skep0"]) == ""


def test_rules_that_came_later_get_in_front_of_ours() -> None:
    """The first release put ours before all others; ufw adds its own when it is switched on."""
    assert add_accept_rules_text(ruleset(OUT, IN, USERS), ["skep0"]).splitlines() == [
        "delete rule ip filter FORWARD handle 7",
        "delete rule ip filter FORWARD handle 8",
        'add rule ip filter FORWARD iifname "skep0" counter accept',
        'add rule ip filter FORWARD oifname "skep0" counter accept',
    ]


@pytest.mark.parametrize("name", ["tunnel_ports", "closed_interfaces"])
def test_tables_of_skep_are_not_foreign(name: str) -> None:
    """They end in a refusal too, which is meant for our bridges; another daemon's as well."""
    present = ruleset(IN, REJECT)
    present["nftables"].append({"set": {**PLACE, "name": name}})

    assert add_accept_rules_text(present, ["skep0"]) == ""
    assert remove_accept_rules_text(present, "skep0") == ""


def test_only_our_bridges_rules_are_removed() -> None:
    """Another bridge's and other programs' stay."""
    present = ruleset(opens("iifname", "docker0"), OUT, CLOSED_PORT, policy="accept")

    assert remove_accept_rules_text(present, "skep0") == "delete rule ip filter FORWARD handle 8"


@pytest.mark.parametrize(
    ("items", "expected"),
    [
        ([], False),
        ([{"table": {"family": "inet", "name": "filter"}}], False),
        ([{"chain": {"family": "inet", "table": "filter", "name": "input"}}], True),
        ([{"chain": {"family": "ip", "table": "filter", "name": "INPUT"}}], False),
        (
            [
                {"chain": {"family": "inet", "table": "filter", "name": "forward"}},
                {"set": {"family": "inet", "table": "filter", "name": "tunnel_ports"}},
            ],
            False,
        ),
    ],
)
def test_a_table_with_content_but_ours_is_foreign(
    items: list[dict[str, Any]], expected: bool
) -> None:
    """Debian's own configuration calls its table `inet filter`."""
    assert expected == is_foreign_table({"nftables": items}, "filter")
