"""The port for images and volumes, which the nodes of releases up to 0.3.0 did not need."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from skep.api.types.nodes import Node
from skep.client.machines.core.facts import Port
from skep.client.machines.core.firewall import find_missing_rules, format_rule
from skep.client.machines.core.package import parse_version
from skep.client.machines.core.packet_filter import Verdict
from skep.client.machines.core.record import FirewallRule
from skep.client.machines.firewall import add_rules, read_firewalls
from skep.client.machines.upgrade.core.cluster import get_name, get_version
from skep.client.machines.upgrade.prepare import Plan, run_on_nodes

_PORT: Final = Port(2378)
_FIRST_RELEASE: Final = (0, 4, 0)

Rules = Mapping[str, Sequence[FirewallRule]]
"""The missing rules of each node that begins to use the port, by node id."""


def find_rules(plan: Plan) -> Rules:
    """Return the rules that the nodes' own firewalls lack."""

    def find(node: Node) -> list[FirewallRule]:
        return find_missing_rules(
            read_firewalls(plan.fleet.hosts[node.ID].machine), _PORT, Verdict.CLOSED
        )

    if len(plan.fleet.cluster.nodes) == 1 or parse_version(plan.version) < _FIRST_RELEASE:
        return {}
    nodes = (plan.fleet.hosts[node_id].node for node_id in plan.packages)
    return run_on_nodes(find, [x for x in nodes if parse_version(get_version(x)) < _FIRST_RELEASE])


def describe(plan: Plan, rules: Rules, may_open: bool) -> Iterator[str]:
    """Yield the plan's lines about the port."""
    if rules:
        yield f"Open {_PORT} between all nodes in your provider's firewall, for images and volumes."
    for node_id, missing in rules.items():
        name = get_name(plan.fleet.hosts[node_id].node)
        for command in map(format_rule, missing):
            yield (
                f"Run `{command}` on {name}."
                if may_open
                else f"The firewall of {name} closes {_PORT}: add --open-firewall, or run "
                f"`{command}` there."
            )


def open_port(plan: Plan, rules: Rules) -> None:
    """Add the rules. The user has given --open-firewall."""
    for node_id, missing in rules.items():
        if missing:
            add_rules(plan.fleet.hosts[node_id].machine, missing)
