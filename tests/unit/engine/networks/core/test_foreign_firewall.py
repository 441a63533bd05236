"""Accept rules in other programs' forward chains: placed before the final drop, and only once."""

from __future__ import annotations

from typing import Any

import pytest

from engine.networks.core.foreign_firewall import (
    add_accept_rules_script,
    is_foreign_table,
    remove_accept_rules_script,
)

TABLE = {"family": "ip", "table": "filter"}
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
FINAL_REJECTS = {
    "iptables": REJECT,
    "firewalld": REJECT_OF_FIREWALLD,
    "ufw": [COUNTER, {"jump": {"target": "REFUSING"}}],
    "with a comment": [{"xt": {"type": "match", "name": "comment"}}, *REJECT],
}


def accept_rule(direction: str, name: str) -> list[dict[str, Any]]:
    """Return the expressions of a rule that lets an interface through."""
    match = {"op": "==", "left": {"meta": {"key": direction}}, "right": name}
    return [{"match": match}, COUNTER, {"accept": None}]


IN, OUT = accept_rule("iifname", "skep0"), accept_rule("oifname", "skep0")


def ruleset(*rules: list[dict[str, Any]], policy: str = "drop") -> dict[str, Any]:
    """Return nft's JSON for a forward chain with these rules, handles from 7 on."""
    chain = {**TABLE, "name": "FORWARD", "hook": "forward", "policy": policy}
    items: list[dict[str, Any]] = [{"chain": chain}]
    for handle, expressions in enumerate(rules, 7):
        items.append({"rule": {**TABLE, "chain": "FORWARD", "handle": handle, "expr": expressions}})
    items.append({"rule": {**TABLE, "chain": "REFUSING", "handle": 99, "expr": REJECT}})
    return {"nftables": items}


def test_chain_with_drop_policy_gets_accept_rules_at_its_end() -> None:
    """The rules have a form that iptables can list, and the user's drop rules still apply."""
    assert add_accept_rules_script(ruleset(USERS, CLOSED_PORT), ["skep0"]).splitlines() == [
        'add rule ip filter FORWARD iifname "skep0" counter accept',
        'add rule ip filter FORWARD oifname "skep0" counter accept',
    ]


@pytest.mark.parametrize("policy", ["accept", "drop"])
@pytest.mark.parametrize("end", FINAL_REJECTS.values(), ids=FINAL_REJECTS)
def test_accept_rules_are_inserted_before_a_final_reject(
    end: list[dict[str, Any]], policy: str
) -> None:
    assert add_accept_rules_script(
        ruleset(CLOSED_PORT, end, policy=policy), ["skep0"]
    ).splitlines() == [
        'insert rule ip filter FORWARD handle 8 iifname "skep0" counter accept',
        'insert rule ip filter FORWARD handle 8 oifname "skep0" counter accept',
    ]


def test_chain_with_accept_policy_is_unchanged() -> None:
    assert add_accept_rules_script(ruleset(USERS, CLOSED_PORT, policy="accept"), ["skep0"]) == ""


@pytest.mark.parametrize(
    "rules",
    [(IN, OUT), (CLOSED_PORT, IN, accept_rule("iifname", "br1"), OUT), (USERS, IN, OUT, REJECT)],
)
def test_existing_accept_rules_are_not_duplicated(rules: tuple[list[dict[str, Any]], ...]) -> None:
    """Every change of the ruleset triggers the check, including our own."""
    assert add_accept_rules_script(ruleset(*rules), ["skep0"]) == ""


def test_accept_rules_move_behind_rules_added_later() -> None:
    """The first release put our rules first; ufw appends its rules when it is enabled."""
    assert add_accept_rules_script(ruleset(OUT, IN, USERS), ["skep0"]).splitlines() == [
        "delete rule ip filter FORWARD handle 7",
        "delete rule ip filter FORWARD handle 8",
        'add rule ip filter FORWARD iifname "skep0" counter accept',
        'add rule ip filter FORWARD oifname "skep0" counter accept',
    ]


@pytest.mark.parametrize("name", ["tunnel_ports", "closed_interfaces"])
def test_skep_tables_get_no_accept_rules(name: str) -> None:
    """Their final drop is meant for our bridges, also in another daemon's table."""
    present = ruleset(IN, REJECT)
    present["nftables"].append({"set": {**TABLE, "name": name}})

    assert add_accept_rules_script(present, ["skep0"]) == ""
    assert remove_accept_rules_script(present, "skep0") == ""


def test_only_rules_of_the_removed_bridge_are_deleted() -> None:
    present = ruleset(accept_rule("iifname", "docker0"), OUT, CLOSED_PORT, policy="accept")

    assert remove_accept_rules_script(present, "skep0") == "delete rule ip filter FORWARD handle 8"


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
def test_table_with_other_content_is_foreign(items: list[dict[str, Any]], expected: bool) -> None:
    """Debian's own configuration calls its table `inet filter`."""
    assert is_foreign_table({"nftables": items}, "filter") == expected


def test_input_chain_gets_one_accept_rule_and_loses_it_again() -> None:
    def input_ruleset(*rules: list[dict[str, Any]]) -> dict[str, Any]:
        content = ruleset(*rules)
        content["nftables"][0]["chain"]["hook"] = "input"
        return content

    assert add_accept_rules_script(input_ruleset(), ["skepwg0"]) == ""
    assert (
        add_accept_rules_script(input_ruleset(), ["skepwg0"], hook="input")
        == 'add rule ip filter FORWARD iifname "skepwg0" counter accept'
    )
    opened = input_ruleset(accept_rule("iifname", "skepwg0"))
    assert add_accept_rules_script(opened, ["skepwg0"], hook="input") == ""
    assert remove_accept_rules_script(opened, "skepwg0", "input").endswith("handle 7")
