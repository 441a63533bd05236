"""Find the host's nftables chain that drops all new connections to a local TCP or UDP port.

A rule with a condition that is not understood, such as a source address, may or may not match. A
chain counts only if it drops the connection in every case. Source: libnftables-json(5).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from enum import Enum, auto
from typing import Any, Final

from agent.host.core.port_drops import PortFlow, excludes_flow, get_matched_field
from skep.api.ip_protocols import name_protocol

_Json = Mapping[str, Any]
ListRules = Callable[[str], Sequence[Sequence[_Json]]]
"""Returns the rules of a chain in the same table, each as its statements."""

_MAX_DEPTH: Final = 16  # the kernel's limit
_PROTOCOLS: Final = frozenset({"tcp", "udp", "icmp", "icmpv6", "igmp", "esp", "ah"})
# iptables' matches are opaque. Without other conditions, these select established connections.
_STATE_MATCHES: Final = frozenset({"conntrack", "state"})


class _Verdict(Enum):
    ACCEPT = auto()
    DROP = auto()
    RETURN = auto()


def select_input_chains(listing: _Json) -> list[_Json]:
    """Return other programs' chains that filter local IPv4 ports, from `nft -j list chains`."""
    chains = (item["chain"] for item in listing["nftables"] if "chain" in item)
    return [
        chain
        for chain in chains
        if (chain.get("hook"), chain.get("type")) == ("input", "filter")
        and chain["family"] in ("inet", "ip")
        and not chain["table"].startswith("skep")
    ]


def drops_port(chain: _Json, list_rules: ListRules, port: int, protocol: str) -> bool:
    """Return whether a base chain drops every new connection to a port from other machines."""
    verdicts = _list_verdicts(chain["name"], list_rules, PortFlow(protocol, port, port), 0)
    is_accepted_by_policy = _Verdict.RETURN in verdicts and chain.get("policy") != "drop"
    return _Verdict.ACCEPT not in verdicts and not is_accepted_by_policy


def _list_verdicts(name: str, list_rules: ListRules, flow: PortFlow, depth: int) -> set[_Verdict]:
    """Return the verdicts that a chain may give."""
    if depth > _MAX_DEPTH:
        return {_Verdict.ACCEPT}
    verdicts: set[_Verdict] = set()
    for rule in list_rules(name):
        if _never_matches(rule, flow):
            continue
        statements = {key: value for statement in rule for key, value in statement.items()}
        target = statements.get("jump") or statements.get("goto")
        if target is not None:
            results = _list_verdicts(target["target"], list_rules, flow, depth + 1)
        else:
            results = _read_verdicts(statements)
        continues = not results or ("jump" in statements and _Verdict.RETURN in results)
        verdicts |= results - {_Verdict.RETURN} if "jump" in statements else results
        if _Verdict.ACCEPT in verdicts or (not continues and _always_matches(rule)):
            return verdicts
    return verdicts | {_Verdict.RETURN}


def _read_verdicts(statements: _Json) -> set[_Verdict]:
    if statements.keys() & {"accept", "vmap", "queue"}:
        return {_Verdict.ACCEPT}
    if statements.keys() & {"drop", "reject"} or _is_iptables_reject(statements):
        return {_Verdict.DROP}
    return {_Verdict.RETURN} if "return" in statements else set()


def _never_matches(rule: Sequence[_Json], flow: PortFlow) -> bool:
    matches = [statement["match"] for statement in rule if "match" in statement]
    if any(excludes_flow(m, flow, flow.published) or _is_other_traffic(m, flow) for m in matches):
        return True
    if not matches and (opaque := _list_opaque_matches(rule)):
        return opaque <= _STATE_MATCHES
    maps = [statement["vmap"] for statement in rule if "vmap" in statement]
    return any(m["key"] == {"ct": {"key": "state"}} and _lacks_new_state(m["data"]) for m in maps)


def _lacks_new_state(data: object) -> bool:
    return isinstance(data, Mapping) and all("new" not in str(key) for key, _ in data["set"])


def _is_other_traffic(match: _Json, flow: PortFlow) -> bool:
    left, right = match["left"], match["right"]
    if not isinstance(left, Mapping) or match["op"] not in ("==", "in"):
        return False
    payload = left.get("payload", {})
    if payload.get("protocol") in _PROTOCOLS - {flow.protocol} or payload.get("protocol") == "ip6":
        return True
    if payload.get("field") == "protocol":
        return isinstance(right, str | int) and name_protocol(right) != flow.protocol
    if left == {"ct": {"key": "status"}}:
        return bool(right == "dnat")
    return get_matched_field(match) == "interface" and str(right).startswith("skep")


def _always_matches(rule: Sequence[_Json]) -> bool:
    fields = {get_matched_field(statement["match"]) for statement in rule if "match" in statement}
    is_limited = any("limit" in statement for statement in rule)
    return fields <= {"port", "protocol", "state"} and not (
        is_limited or _list_opaque_matches(rule)
    )


def _list_opaque_matches(rule: Sequence[_Json]) -> set[str]:
    extensions = (statement["xt"] or {"type": "match"} for statement in rule if "xt" in statement)
    return {xt.get("name", "") for xt in extensions if xt.get("type") == "match"} - {"comment"}


def _is_iptables_reject(statements: _Json) -> bool:
    return (statements.get("xt") or {}).get("name") == "REJECT"
