"""Predict what the chains of nftables or iptables do with a new connection from outside."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum
from typing import Any, Final, TypeAlias

from msgspec import Struct

from skep.api.ip_protocols import name_protocol
from skep.client.machines.core.facts import Port

PortRanges: TypeAlias = tuple[tuple[int, int], ...]

_MAX_DEPTH: Final = 16
_NEUTRAL_STATEMENTS: Final = {"counter", "log", "comment"}
_NEUTRAL_OPTIONS: Final = {"-m", "--comment", "--reject-with"}


class Verdict(Enum):
    """What a firewall does with a port."""

    OPEN = "open"
    LIMITED = "limited"
    """A rule accepts the port from some sources only."""
    CLOSED = "closed"
    """No rule names the port, and the default is to refuse."""
    DENIED = "denied"
    """A rule names the port, and refuses it."""


class Rule(Struct, frozen=True, kw_only=True):
    """A rule of a chain.

    action:          accept, drop, return, or the name of a chain.
    protocols:       empty for all.
    ports:           None for all.
    is_conditional:  it has a further condition, such as a source or an interface.
    """

    action: str
    protocols: tuple[str, ...] = ()
    ports: PortRanges | None = None
    is_conditional: bool = False

    def matches(self, port: Port) -> bool:
        """Return whether the rule's protocols and ports include this port."""
        return (not self.protocols or port.protocol in self.protocols) and (
            self.ports is None or any(low <= port.number <= high for low, high in self.ports)
        )


Chains: TypeAlias = Mapping[str, Sequence[Rule]]


def evaluate(chains: Chains, name: str, policy: str, port: Port) -> Verdict:
    """Return the verdict of a base chain."""
    is_limited = False
    for rule, is_conditional in _walk(chains, name, port, 0):
        if is_conditional:
            is_limited |= rule.action == "accept" and rule.ports is not None
        elif rule.action == "drop" and rule.ports is not None and not is_limited:
            return Verdict.DENIED
        else:
            policy = rule.action
            break
    if policy == "accept":
        return Verdict.OPEN
    return Verdict.LIMITED if is_limited else Verdict.CLOSED


def _walk(chains: Chains, name: str, port: Port, depth: int) -> Iterator[tuple[Rule, bool]]:
    """Yield the rules that may accept or drop a port, and whether each has a further condition."""
    for rule in filter(lambda rule: rule.matches(port), chains.get(name, ())):
        if rule.action == "return" and not rule.is_conditional:
            return
        if rule.action in ("accept", "drop"):
            yield rule, rule.is_conditional
        elif depth < _MAX_DEPTH:
            for inner, is_conditional in _walk(chains, rule.action, port, depth + 1):
                yield inner, is_conditional or rule.is_conditional


def parse_port_ranges(text: str) -> PortRanges:
    """Parse a list such as `80,443,8000:8100`. Errors: ValueError."""
    ranges = (item.split(":") for item in text.split(","))
    return tuple((int(ends[0]), int(ends[-1])) for ends in ranges)


def parse_iptables(lines: Iterable[str]) -> tuple[Chains, str]:
    """Parse `iptables -S`; return the chains, and INPUT's policy or "". Errors: ValueError."""
    chains: dict[str, list[Rule]] = {}
    policy = ""
    for words in map(shlex.split, lines):
        if words[:2] == ["-P", "INPUT"]:
            policy = words[2].lower()
        elif words[0] == "-A":
            chains.setdefault(words[1], []).append(_parse_iptables_rule(words[2:]))
    return chains, policy


def _parse_iptables_rule(words: Sequence[str]) -> Rule:
    options = {w: v for w, v in zip(words, [*words[1:], ""], strict=True) if w.startswith("-")}
    target = options.pop("-j", "") or options.pop("-g", "")
    actions = {"ACCEPT": "accept", "DROP": "drop", "REJECT": "drop", "RETURN": "return"}
    protocol = options.pop("-p", "")
    ports = options.pop("--dport", "") or options.pop("--dports", "")
    for state in ("--state", "--ctstate"):
        if "NEW" in options.get(state, "").split(","):
            del options[state]
    if "!" in words:
        return Rule(action=actions.get(target, target), is_conditional=True)
    return Rule(
        action=actions.get(target, target),
        protocols=(name_protocol(protocol),) if protocol else (),
        ports=parse_port_ranges(ports) if ports else None,
        is_conditional=bool(options.keys() - _NEUTRAL_OPTIONS),
    )


def parse_nft_rule(statements: Iterable[Mapping[str, Any]], sets: Mapping[str, Any]) -> Rule:
    """Convert a rule of `nft -j`. `sets` has the elements of each named set of its table."""
    action, is_conditional = "", False
    protocols: tuple[str, ...] = ()
    ports: PortRanges | None = None
    for kind, body in (item for statement in statements for item in statement.items()):
        if kind in ("accept", "drop", "reject", "return"):
            action = "drop" if kind == "reject" else kind
        elif kind in ("jump", "goto"):
            action = body["target"]
        elif kind == "match" and body["op"] in ("==", "in"):
            field, values = _name_field(body["left"]), _list_values(body["right"], sets)
            if field in ("tcp dport", "udp dport", "th dport"):
                protocols = protocols if field == "th dport" else (field[:3],)
                ports = tuple(_convert_ranges(values))
            elif field in ("l4proto", "ip protocol"):
                protocols = tuple(map(name_protocol, values))
            else:
                is_conditional |= not (field == "state" and "new" in values)
        else:
            is_conditional |= kind not in _NEUTRAL_STATEMENTS
    return Rule(action=action, protocols=protocols, ports=ports, is_conditional=is_conditional)


def _name_field(expression: Mapping[str, Any]) -> str:
    if payload := expression.get("payload"):
        return f"{payload.get('protocol')} {payload.get('field')}"
    return str((expression.get("meta") or expression.get("ct") or {}).get("key"))


def _list_values(value: Any, sets: Mapping[str, Any]) -> list[Any]:
    if isinstance(value, str) and value.startswith("@"):
        return list(sets.get(value[1:], ()))
    value = value.get("set", value) if isinstance(value, dict) else value
    return value if isinstance(value, list) else [value]


def _convert_ranges(values: Iterable[Any]) -> Iterator[tuple[int, int]]:
    for value in values:
        if isinstance(value, int):
            yield value, value
        elif isinstance(value, dict) and "range" in value:
            yield value["range"][0], value["range"][1]
