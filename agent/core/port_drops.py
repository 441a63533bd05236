"""Find the rules of the host's own firewall that drop the traffic of published ports.

Published ports are forwarded, so input chains do not see them. Only plain rules count: a rule with
another condition, or behind one that may accept the packet, is taken to be meant as it is.
Source: libnftables-json(5).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from typing import Any, Final

Port = tuple[str, int]
"""Protocol and port number."""
_Json = Mapping[str, Any]

_HOOKS: Final = frozenset({"prerouting", "forward"})
_FAMILIES: Final = frozenset({"inet", "ip"})
_DROPS: Final = frozenset({"drop", "reject"})
_ESCAPES: Final = frozenset({"accept", "return", "jump", "goto", "vmap", "queue"})
_WITHOUT_EFFECT: Final = frozenset({"counter", "log"})
_INTERFACE_KEYS: Final = ("iif", "iifname")


def select_foreign_chains(listing: _Json) -> list[_Json]:
    """Return other programs' chains that filter published ports, from `nft -j list chains`."""
    chains = (item["chain"] for item in listing["nftables"] if "chain" in item)
    return [
        chain
        for chain in chains
        if chain.get("hook") in _HOOKS
        and chain.get("type") == "filter"
        and chain["family"] in _FAMILIES
        and not chain["table"].startswith("skep")
    ]


def find_dropped_ports(listing: _Json, published: Set[Port]) -> set[Port]:
    """Return the published ports that a chain drops, from `nft -j list chain`."""
    undecided, dropped = set(published), set()
    for rule in (item["rule"]["expr"] for item in listing["nftables"] if "rule" in item):
        matches = [statement["match"] for statement in rule if "match" in statement]
        actions = {key for statement in rule for key in statement} - _WITHOUT_EFFECT - {"match"}
        ports = {port for port in undecided if not any(_excludes(m, port) for m in matches)}
        if actions & _ESCAPES:
            undecided -= ports
        elif actions and actions <= _DROPS and _names_only_ports(matches):
            dropped |= ports
            undecided -= ports
    return dropped


def _names_only_ports(matches: Sequence[_Json]) -> bool:
    subjects = {_get_subject(match) for match in matches}
    return "port" in subjects and "" not in subjects


def _get_subject(match: _Json) -> str:
    """Return what a condition tests; "" if it is negated or not understood."""
    left = match["left"]
    if match["op"] not in ("==", "in") or not isinstance(left, Mapping):
        return ""
    meta_key, ct_key = (left.get(kind, {}).get("key") for kind in ("meta", "ct"))
    if left.get("payload", {}).get("field") == "dport" or ct_key == "proto-dst":
        is_literal = all(isinstance(bound, int) for pair in _iter_ranges(match) for bound in pair)
        return "port" if is_literal else ""
    if meta_key in _INTERFACE_KEYS:
        return "interface"
    return "protocol" if meta_key == "l4proto" else "state" if ct_key == "state" else ""


def _excludes(match: _Json, port: Port) -> bool:
    """Return whether a condition surely fails for a new connection to a port."""
    protocol, number = port
    match _get_subject(match):
        case "port":
            header = match["left"].get("payload", {}).get("protocol", "th")
            is_listed = any(low <= number <= high for low, high in _iter_ranges(match))
            return header not in (protocol, "th") or not is_listed
        case "protocol":
            return protocol not in _list_values(match)
        case "state":
            return "new" not in _list_values(match)
        case "interface":
            return [*_list_values(match)] == ["lo"]
        case _:
            return False


def _list_values(match: _Json) -> Iterable[Any]:
    right = match["right"]
    values = right.get("set", right) if isinstance(right, Mapping) else right
    return values if isinstance(values, list) else [values]


def _iter_ranges(match: _Json) -> Iterator[Sequence[Any]]:
    for value in _list_values(match):
        yield value["range"] if isinstance(value, Mapping) and "range" in value else (value, value)
