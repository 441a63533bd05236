"""Find third-party nftables rules on the host that drop traffic to published ports.

Traffic to published ports is forwarded, so it never passes through input chains. Only simple port
rules are reported: rules that match a port, and optionally a protocol, interface or connection
state. A drop is assumed to be intentional if its rule has other conditions, or if an earlier rule
may accept the packet.
After destination NAT, `dport` is the translated port, and only `ct original proto-dst` is the
published one.
Source: libnftables-json(5).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from typing import Any, Final, NamedTuple

from skep.api.ip_protocols import name_protocol

_Json = Mapping[str, Any]

_HOOKS: Final = frozenset({"prerouting", "forward"})
_FAMILIES: Final = frozenset({"inet", "ip"})
_DROPS: Final = frozenset({"drop", "reject"})
_MAY_ACCEPT_ACTIONS: Final = frozenset({"accept", "return", "jump", "goto", "vmap", "queue"})
_PASSIVE_STATEMENTS: Final = frozenset({"counter", "log"})
_INTERFACE_KEYS: Final = ("iif", "iifname")
# No external client arrives on these interfaces.
_INTERNAL_INTERFACE: Final = re.compile(r"lo|docker0|docker_gwbridge|br-[0-9a-f]{12}")
_CONNTRACK_PRIORITY: Final = -200
# The kernel runs all NAT chains at this priority, regardless of their declared priority.
_DSTNAT_PRIORITY: Final = -100


class PortFlow(NamedTuple):
    """Traffic to a published port, and its destination port after NAT (0 if not translated)."""

    protocol: str
    published: int
    target_port: int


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


def find_dropped_flows(chain: _Json, listing: _Json, flows: Set[PortFlow]) -> set[PortFlow]:
    """Return the flows that a chain is certain to drop. `listing` is from `nft -j list chain`."""
    is_forward, priority = chain["hook"] == "forward", chain["prio"]
    is_tracked = is_forward or priority > _CONNTRACK_PRIORITY
    dropped = set(flows)
    # A chain with the same priority as NAT may run before or after it, so report a flow only if
    # it is dropped in both cases.
    if not is_forward and priority <= _DSTNAT_PRIORITY:
        ports = {flow: flow.published for flow in flows}
        dropped &= _evaluate_rules(listing, ports, is_tracked=is_tracked)
    if is_forward or priority >= _DSTNAT_PRIORITY:
        ports = {flow: flow.target_port for flow in flows if flow.target_port}
        dropped &= _evaluate_rules(listing, ports, is_tracked=is_tracked)
    return dropped


def _evaluate_rules(
    listing: _Json, packet_ports: Mapping[PortFlow, int], *, is_tracked: bool
) -> set[PortFlow]:
    """Return the dropped flows. `packet_ports` holds the destination ports that the chain sees."""
    undecided, dropped = set(packet_ports), set()
    for rule in (item["rule"]["expr"] for item in listing["nftables"] if "rule" in item):
        matches = [statement["match"] for statement in rule if "match" in statement]
        actions = {key for statement in rule for key in statement} - _PASSIVE_STATEMENTS - {"match"}
        flows = {
            f for f in undecided if not any(excludes_flow(m, f, packet_ports[f]) for m in matches)
        }
        if actions & _MAY_ACCEPT_ACTIONS:
            undecided -= flows
        elif actions and actions <= _DROPS and _is_simple_port_rule(matches, is_tracked=is_tracked):
            dropped |= flows
            undecided -= flows
    return dropped


def _is_simple_port_rule(matches: Sequence[_Json], *, is_tracked: bool) -> bool:
    fields = {get_matched_field(match) for match in matches}
    if "port" not in fields or "" in fields:
        return False
    # A `ct` condition never matches in a chain that runs before connection tracking.
    return is_tracked or not any("ct" in match["left"] for match in matches)


def get_matched_field(match: _Json) -> str:
    """Return the field that a condition tests; "" if it is negated or not understood."""
    left = match["left"]
    if match["op"] not in ("==", "in") or not isinstance(left, Mapping):
        return ""
    meta_key, ct_key = (left.get(kind, {}).get("key") for kind in ("meta", "ct"))
    is_original_port = ct_key == "proto-dst" and left["ct"].get("dir") == "original"
    if left.get("payload", {}).get("field") == "dport" or is_original_port:
        is_literal = all(isinstance(bound, int) for pair in _iter_ranges(match) for bound in pair)
        return "port" if is_literal else ""
    if meta_key in _INTERFACE_KEYS:
        return "interface"
    return "protocol" if meta_key == "l4proto" else "state" if ct_key == "state" else ""


def excludes_flow(match: _Json, flow: PortFlow, packet_port: int) -> bool:
    """Return whether a condition can never match a new connection of the flow."""
    protocol = flow.protocol
    match get_matched_field(match):
        case "port":
            number = flow.published if "ct" in match["left"] else packet_port
            header = match["left"].get("payload", {}).get("protocol", "th")
            is_listed = any(low <= number <= high for low, high in _iter_ranges(match))
            return header not in (protocol, "th") or not is_listed
        case "protocol":
            return protocol not in map(name_protocol, _list_values(match))
        case "state":
            return "new" not in _list_values(match)
        case "interface":
            return all(_INTERNAL_INTERFACE.fullmatch(str(name)) for name in _list_values(match))
        case _:
            return False


def _list_values(match: _Json) -> Iterable[Any]:
    right = match["right"]
    values = right.get("set", right) if isinstance(right, Mapping) else right
    return values if isinstance(values, list) else [values]


def _iter_ranges(match: _Json) -> Iterator[Sequence[Any]]:
    for value in _list_values(match):
        yield value["range"] if isinstance(value, Mapping) and "range" in value else (value, value)
