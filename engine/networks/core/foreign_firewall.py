"""Add accept rules for our bridges to the forward chains of other firewalls.

A packet traverses every base chain of its hook, and any of them can drop it. iptables, ufw and
other container engines create forward chains with a default drop (a drop policy or a final
catch-all rule), which would block our bridges. We insert two accept rules per bridge directly
before the default drop, so the user's earlier rules and our own table can still drop packets.

The rules are written in a form that iptables-nft can read (`-i skep0 -j ACCEPT`). Any rule of that
form for one of our bridges is treated as ours.

The WireGuard interface gets the same treatment, in input chains too. Its own table accepts only
Skep's traffic.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

# Maps each nftables family to the IP versions that it filters.
_IP_VERSIONS_BY_FAMILY = {"ip": {4}, "ip6": {6}, "inet": {4, 6}}
_DIRECTIONS_BY_HOOK = {"forward": ("iifname", "oifname"), "input": ("iifname",)}
_DROP_VERDICTS = frozenset({"drop", "reject"})
_MAY_DROP_STATEMENTS = _DROP_VERDICTS | {"jump", "goto", "queue", "vmap"}
_DROP_TARGETS = frozenset({"DROP", "REJECT"})

# A table that contains any of these sets belongs to a Skep daemon, not necessarily this one.
_SKEP_SETS = frozenset({"tunnel_ports", "closed_interfaces"})

Expression = Mapping[str, Any]


class _ChainRef(NamedTuple):
    family: str
    table: str
    chain: str


class _Rule(NamedTuple):
    handle: int
    expressions: Sequence[Expression]


_Rules = Mapping[_ChainRef, Sequence[_Rule]]


def add_accept_rules_script(
    ruleset: Mapping[str, Any],
    bridges: Collection[str],
    families: Collection[int] = (4, 6),
    hook: str = "forward",
) -> str:
    """Return the script that adds accept rules for bridges, or "" if no chain blocks them.

    Chains that also filter an IP version outside `families` are not changed. Our existing rules are
    moved if rules that may drop packets were added after them. `ruleset` is the output of
    `nft -j list ruleset`.
    """
    rules = _group_rules_by_chain(ruleset)
    lines: list[str] = []
    for chain_ref, policy in _find_foreign_chains(ruleset, hook):
        if not _IP_VERSIONS_BY_FAMILY[chain_ref.family] <= {*families}:
            continue
        chain_rules = rules.get(chain_ref, [])
        drop_index = next(
            (i for i, rule in enumerate(chain_rules) if _drops_all(rule, chain_ref, rules)), None
        )
        if policy == "drop" or drop_index is not None:
            lines += _reposition_accept_rules(chain_ref, chain_rules, drop_index, bridges, hook)
    return "\n".join(lines)


def remove_accept_rules_script(
    ruleset: Mapping[str, Any], bridge: str, hook: str = "forward"
) -> str:
    """Return the script that removes the accept rules of a bridge, or "" if there are none."""
    rules = _group_rules_by_chain(ruleset)
    return "\n".join(
        _format_delete_command(chain_ref, rule)
        for chain_ref, _ in _find_foreign_chains(ruleset, hook)
        for rule in rules.get(chain_ref, ())
        if _parse_accept_rule(rule, {bridge})
    )


def is_foreign_table(ruleset: Mapping[str, Any], table: str) -> bool:
    """Return whether an `inet` table with this name exists and belongs to another program."""
    items = [pair for item in ruleset.get("nftables", ()) for pair in item.items()]
    content = [
        (kind, body["name"])
        for kind, body in items
        if kind in {"chain", "set", "map"} and (body["family"], body["table"]) == ("inet", table)
    ]
    return bool(content) and not any(kind == "set" and name in _SKEP_SETS for kind, name in content)


def _reposition_accept_rules(
    chain_ref: _ChainRef,
    chain_rules: Sequence[_Rule],
    drop_index: int | None,
    bridges: Collection[str],
    hook: str,
) -> Iterator[str]:
    """Yield commands that put our rules after all rules that may drop, but before the default drop.

    `drop_index` locates the catch-all drop rule; it is None if the chain has only a drop policy.
    """
    end = len(chain_rules) if drop_index is None else drop_index
    start = 1 + max(
        (
            i
            for i, rule in enumerate(chain_rules[:end])
            if _MAY_DROP_STATEMENTS & _get_rule_statement_kinds(rule)
        ),
        default=-1,
    )
    existing_rules = set()
    for index, rule in enumerate(chain_rules):
        accepted = _parse_accept_rule(rule, bridges)
        if accepted is None:
            continue
        if start <= index < end:
            existing_rules.add(accepted)
        else:
            yield _format_delete_command(chain_ref, rule)
    location = " ".join(chain_ref)
    command = (
        f"add rule {location}"
        if drop_index is None
        else f"insert rule {location} handle {chain_rules[drop_index].handle}"
    )
    for bridge in sorted(bridges):
        for direction in _DIRECTIONS_BY_HOOK[hook]:
            if (direction, bridge) not in existing_rules:
                yield f'{command} {direction} "{bridge}" counter accept'


def _format_delete_command(chain_ref: _ChainRef, rule: _Rule) -> str:
    return f"delete rule {' '.join(chain_ref)} handle {rule.handle}"


def _find_foreign_chains(ruleset: Mapping[str, Any], hook: str) -> Iterator[tuple[_ChainRef, str]]:
    """Yield other programs' base chains at a hook, with their policies."""
    sets = (item["set"] for item in ruleset.get("nftables", ()) if "set" in item)
    own_tables = {
        (nft_set["family"], nft_set["table"]) for nft_set in sets if nft_set["name"] in _SKEP_SETS
    }
    for item in ruleset.get("nftables", ()):
        chain = item.get("chain", {})
        if (
            chain.get("hook") == hook
            and chain["family"] in _IP_VERSIONS_BY_FAMILY
            and (chain["family"], chain["table"]) not in own_tables
        ):
            chain_ref = _ChainRef(chain["family"], chain["table"], chain["name"])
            yield chain_ref, chain.get("policy", "accept")


def _group_rules_by_chain(ruleset: Mapping[str, Any]) -> _Rules:
    rules_by_chain: dict[_ChainRef, list[_Rule]] = {}
    for item in ruleset.get("nftables", ()):
        if rule := item.get("rule"):
            chain_ref = _ChainRef(rule["family"], rule["table"], rule["chain"])
            rules_by_chain.setdefault(chain_ref, []).append(_Rule(rule["handle"], rule["expr"]))
    return rules_by_chain


def _drops_all(rule: _Rule, chain_ref: _ChainRef, rules: _Rules) -> bool:
    """Return whether a rule, or the chain that it jumps to, drops all packets."""
    match _significant_expressions(rule):
        case [{"jump": {"target": chain}}] | [{"goto": {"target": chain}}]:
            target_ref = chain_ref._replace(chain=chain)
            first_rule = next(
                (other for other in rules.get(target_ref, ()) if _significant_expressions(other)),
                None,
            )
            return first_rule is not None and _drops_all(first_rule, target_ref, rules)
        case [expression]:
            return bool(_DROP_VERDICTS & _get_statement_kinds(expression))
    return False


def _significant_expressions(rule: _Rule) -> list[Expression]:
    """Return a rule's matches and verdicts, omitting counters, logs and comments."""
    return [
        expression
        for expression in rule.expressions
        if not _get_statement_kinds(expression) & {"counter", "log", "note"}
    ]


def _get_rule_statement_kinds(rule: _Rule) -> set[str]:
    return {key for expression in rule.expressions for key in _get_statement_kinds(expression)}


def _get_statement_kinds(expression: Expression) -> set[str]:
    """Return an expression's statement kinds, mapping xtables extensions to nft equivalents.

    The LOG target and comments map to "note", because they do not affect the packet.
    """
    match expression:
        case {"xt": {"type": "target", "name": name}}:
            return {"reject" if name in _DROP_TARGETS else "note" if name == "LOG" else "jump"}
        case {"xt": {"type": "match", "name": "comment"}}:
            return {"note"}
    return set(expression)


def _parse_accept_rule(rule: _Rule, bridges: Collection[str]) -> tuple[str, str] | None:
    """Return (direction, bridge) if this is one of our accept rules, and None otherwise."""
    match _significant_expressions(rule):
        case [
            {"match": {"op": "==", "left": {"meta": {"key": direction}}, "right": name}},
            {"accept": None},
        ] if name in bridges and direction in _DIRECTIONS_BY_HOOK["forward"]:
            return str(direction), str(name)
    return None
