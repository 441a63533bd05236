"""A machine's own firewalls: the ports that they close, and the rules that open those."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec import Struct

from skep.api.errors import SkepError
from skep.client.machines.core.facts import Port, split_sections
from skep.client.machines.core.packet_filter import (
    Chains,
    Rule,
    Verdict,
    evaluate,
    parse_iptables,
    parse_nft_rule,
    parse_port_ranges,
)
from skep.client.machines.core.record import FirewallRule, FirewallTool

COMMENT: Final = "skep-setup"

# These names become part of commands.
_PLACE: Final = re.compile(r"[\w./-]+( [\w./-]+){0,2}", re.ASCII)
_UFW_RULE: Final = re.compile(r"(.+?) +(ALLOW|LIMIT|DENY|REJECT) IN +(.+?)\s*(?:#.*)?")
_UFW_PORTS: Final = re.compile(r"(?:^| )([0-9][0-9,:]*)(?:/(tcp|udp))?(?: |$)")


class Firewall(Struct, frozen=True):
    """One filter that incoming packets must pass. `place` is that of a FirewallRule."""

    tool: FirewallTool
    place: str
    chains: Chains
    base_chain: str
    policy: str

    def judge(self, port: Port) -> Verdict:
        """Predict what happens to a new connection to this port."""
        return evaluate(self.chains, self.base_chain, self.policy, port)


def parse_firewalls(output: str) -> list[Firewall]:
    """Parse the output of the script in `machines/firewall.py`. Errors: SkepError."""
    sections = split_sections(output)
    try:
        managed = [*_parse_ufw(sections.get("ufw", [])), *_parse_firewalld(sections)]
        iptables = [
            Firewall("iptables", program, chains, "INPUT", policy)
            for program in ("iptables-nft", "iptables-legacy")
            for chains, policy in [parse_iptables(sections.get(program, []))]
            if policy
        ]
        has_iptables_nft = any(firewall.place == "iptables-nft" for firewall in iptables)
        nftables = [
            firewall
            for firewall in _parse_nftables("".join(sections.get("nftables", [])))
            if not (has_iptables_nft and firewall.place == "ip filter INPUT")
        ]
    except (LookupError, ValueError, TypeError, AttributeError) as error:
        raise SkepError(f"cannot read the machine's firewall rules: {error!r}") from error
    # ufw and firewalld write the rules of iptables, and would discard other changes.
    firewalls = [*(managed or iptables), *nftables]
    return [f for f in firewalls if not f.place or _PLACE.fullmatch(f.place)]


def find_missing_rules(
    firewalls: Iterable[Firewall], port: Port, *verdicts: Verdict
) -> list[FirewallRule]:
    """Return a rule for each firewall whose verdict on the port is one of these."""
    return [FirewallRule(f.tool, port, f.place) for f in firewalls if f.judge(port) in verdicts]


def format_rule(rule: FirewallRule) -> str:
    """Return the command that adds a rule. It only accepts, so it cannot lock anybody out."""
    number, protocol = rule.port.number, rule.port.protocol
    match rule.tool:
        case "ufw":
            return f"ufw allow {rule.port} comment {COMMENT}"
        case "firewalld":
            command = f"firewall-cmd --zone={rule.place} --add-port={rule.port}"
            return f"{command} --permanent && {command}"
        case "nftables":
            statement = f"{protocol} dport {number} accept comment {COMMENT}"
            return f"nft insert rule {rule.place} {statement}"
        case "iptables":
            return f"{rule.place} -w -I {_format_iptables_rule(rule.port)}"


def format_addition(rule: FirewallRule) -> str:
    """Return a command that adds a rule unless it exists."""
    match rule.tool:
        case "ufw" | "firewalld":
            return format_rule(rule)
        case "nftables":
            return f"{_format_nft_search(rule)} | grep -q . || {format_rule(rule)}"
        case "iptables":
            check = f"{rule.place} -w -C {_format_iptables_rule(rule.port)} 2>/dev/null"
            return f"{check} || {format_rule(rule)}"


def format_removal(rule: FirewallRule) -> str:
    """Return a command that removes a rule if it exists. Errors: SkepError for a damaged rule."""
    if rule.place and not _PLACE.fullmatch(rule.place):
        raise SkepError(f"the record of the rule for {rule.port} is damaged: {rule.place!r}")
    match rule.tool:
        case "ufw":
            # A rule without the comment has been replaced by the user.
            search = f"ufw show added 2>/dev/null | grep -qF \"allow {rule.port} comment '{COMMENT}"
            return f'if {search}"; then ufw delete allow {rule.port}; fi'
        case "firewalld":
            option = f"--zone={rule.place} --remove-port={rule.port}"
            return (
                "if firewall-cmd --state >/dev/null 2>&1; then "
                f"firewall-cmd {option} --permanent && firewall-cmd {option}; "
                f"elif command -v firewall-offline-cmd; then firewall-offline-cmd {option}; fi"
            )
        case "nftables":
            return (
                f"for handle in $({_format_nft_search(rule)}); do "
                f"nft delete rule {rule.place} handle $handle; done"
            )
        case "iptables":
            return f"while {rule.place} -w -D {_format_iptables_rule(rule.port)}; do :; done"


def _format_iptables_rule(port: Port) -> str:
    return (
        f"INPUT -p {port.protocol} --dport {port.number} -m comment --comment {COMMENT} -j ACCEPT"
    )


def _format_nft_search(rule: FirewallRule) -> str:
    """Return a command that prints the handles of a rule."""
    text = f'{rule.port.protocol} dport {rule.port.number} accept comment "{COMMENT}"'
    return f"nft -a list chain {rule.place} 2>/dev/null | sed -n 's/.*{text} # handle //p'"


def _parse_ufw(lines: Sequence[str]) -> Iterator[Firewall]:
    if "Status: active" not in lines:
        return
    rules = []
    for match in filter(None, map(_UFW_RULE.fullmatch, lines)):
        target, action, source = match.groups()
        ports = _UFW_PORTS.search(target)
        if "(v6)" not in source:
            is_for_all = target == "Anywhere" or (ports is not None and ports.start() == 0)
            rules.append(
                Rule(
                    action="accept" if action in ("ALLOW", "LIMIT") else "drop",
                    protocols=(ports[2],) if ports and ports[2] else (),
                    ports=parse_port_ranges(ports[1]) if ports else None,
                    is_conditional=source != "Anywhere" or " on " in target or not is_for_all,
                )
            )
    is_open = any(line.startswith("Default: allow (incoming)") for line in lines)
    yield Firewall("ufw", "", {"": rules}, "", "accept" if is_open else "drop")


def _parse_firewalld(sections: Mapping[str, Sequence[str]]) -> Iterator[Firewall]:
    for name, (target, *lines) in ((n, s) for n, s in sections.items() if s):
        if name.startswith("firewalld "):
            rules = [
                Rule(action="accept", protocols=(protocol,), ports=parse_port_ranges(ports))
                for word in " ".join(lines).split()
                for ports, protocol in [word.replace("-", ":").split("/")]
                if ports
            ]
            policy = "accept" if target == "ACCEPT" else "drop"
            yield Firewall("firewalld", name.removeprefix("firewalld "), {"": rules}, "", policy)


def _parse_nftables(text: str) -> Iterator[Firewall]:
    tables: dict[str, dict[str, list[Any]]] = {}
    for item in json.loads(text)["nftables"] if text else ():
        for kind, body in item.items():
            table = body.get("table", "")
            is_foreign = table and table != "firewalld" and not table.startswith("skep")
            if is_foreign and body["family"] in ("ip", "inet"):
                objects = tables.setdefault(f"{body['family']} {table}", {})
                objects.setdefault(kind, []).append(body)
    for table, objects in tables.items():
        sets = {body["name"]: body.get("elem", []) for body in objects.get("set", [])}
        chains: dict[str, list[Rule]] = {}
        for body in objects.get("rule", []):
            chains.setdefault(body["chain"], []).append(parse_nft_rule(body["expr"], sets))
        for chain in objects.get("chain", []):
            if (chain.get("hook"), chain.get("type")) == ("input", "filter"):
                name = chain["name"]
                yield Firewall("nftables", f"{table} {name}", chains, name, chain["policy"])
