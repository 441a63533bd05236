"""Plan each machine's address, role and firewall rules from the tests of its ports."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct, field

from skep.api.types.nodes import NodeRole
from skep.client.machines.core.facts import Port
from skep.client.machines.core.firewall import Firewall, find_missing_rules, format_rule
from skep.client.machines.core.packet_filter import Verdict
from skep.client.machines.core.record import FirewallRule
from skep.client.machines.setup.core.addresses import is_own_address, list_candidates
from skep.client.machines.setup.core.hosts import Cluster, Host, Manager
from skep.client.machines.setup.core.paths import Path, Probes
from skep.client.machines.setup.core.roles import choose_managers, explain_default_role


class Placement(Struct, frozen=True, kw_only=True):
    """A machine's place in the cluster. `ip` is "" if no other node can dial it."""

    host: Host
    ip: str
    role: NodeRole
    reason: str = ""


class Plan(Struct, frozen=True, kw_only=True):
    """The placements, and the missing rules by machine. With `problems`, nothing may be changed."""

    placements: Sequence[Placement]
    rules: Mapping[str, Sequence[FirewallRule]] = {}
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def plan_first_node(cluster: Cluster, host: Host, ip: str) -> Plan:
    """Plan a cluster's first node. Without peers, only its firewall's rules can be judged."""
    role = NodeRole.MANAGER
    ports = (*cluster.list_ports(role), *cluster.list_public_ports(role))
    rules = [
        r for port in ports for r in _offer_rules(cluster, host.firewalls, port, Verdict.CLOSED)
    ]
    return Plan(
        placements=[Placement(host=host, ip=ip, role=role)],
        rules={host.name: rules} if rules else {},
        warnings=list(_describe_denials(host, ports)),
    )


class Planner(Struct, frozen=True, kw_only=True):
    """Plans the machines that join a cluster.

    role:      the role that the user asked for.
    may_open:  assume that the plan's rules are added, and that they open their ports.
    """

    cluster: Cluster
    hosts: Sequence[Host]
    probes: Probes
    role: NodeRole | None = None
    may_open: bool = False

    def plan(self) -> Plan:
        """Return the plan."""
        ips = {host.name: self._choose_ip(host) for host in self.hosts}
        eligible = [
            host.name
            for host in self.hosts
            if self._is_open_to_choice(host) and not self._explain_not_manager(host, ips[host.name])
        ]
        chosen = choose_managers(self.cluster.manager_count, eligible)
        rules: dict[str, Sequence[FirewallRule]] = {
            manager.name: self._find_manager_rules(manager) for manager in self.cluster.managers
        }
        plan = Plan(placements=[self._place(host, ips[host.name], chosen) for host in self.hosts])
        for manager in self.cluster.managers:
            self._check_manager(manager, plan)
        for placement in plan.placements:
            rules[placement.host.name] = self._find_rules(placement, ips[placement.host.name])
            self._check_host(placement, ips[placement.host.name], plan)
        return Plan(
            placements=plan.placements,
            rules={name: found for name, found in rules.items() if found},
            problems=plan.problems,
            warnings=plan.warnings,
        )

    def _choose_ip(self, host: Host) -> str:
        ports = self.cluster.list_ports(NodeRole.MANAGER)
        candidates = list_candidates(host, self.probes.list_seen_ips(self.cluster, host.name))
        return max(candidates, key=lambda ip: len(self.probes.list_opened(host.name, ip, *ports)))

    def _is_open_to_choice(self, host: Host) -> bool:
        node = self.cluster.find_node(host)
        return node is None or (
            self.cluster.is_unfinished(host) and node.Spec.Role != NodeRole.MANAGER
        )

    def _is_behind_nat(self, host: Host, ip: str) -> bool:
        """Return whether only a router is known to have this address, and nothing arrives."""
        is_known = is_own_address(host.facts, ip) or ip in host.login.dialled_ips or host.advertise
        ports = self.cluster.list_ports(NodeRole.MANAGER)
        return not is_known and not self.probes.list_opened(host.name, ip, *ports)

    def _list_blocked(self, host: Host, ip: str, ports: Sequence[Port]) -> list[Path]:
        """Return the paths to a machine that stay closed."""
        may_open = self.may_open and not self._is_behind_nat(host, ip)
        closed = self.probes.list_closed(host.name, ip, *ports)
        return [
            path
            for path in closed
            if not (may_open and _find_cure(self.cluster, host.firewalls, path.port))
        ]

    def _explain_not_manager(self, host: Host, ip: str) -> str:
        if blocked := self._list_blocked(host, ip, self.cluster.list_ports(NodeRole.MANAGER)):
            if self._is_behind_nat(host, ip):
                return f"it is behind NAT at {ip}, where no other node can dial it"
            return _describe_closed(self.cluster, blocked, host.firewalls)
        return ""

    def _place(self, host: Host, ip: str, chosen: Sequence[str]) -> Placement:
        node = self.cluster.find_node(host)
        if self.role is not None:
            role, reason = self.role, "as you asked"
        elif node is not None and not self._is_open_to_choice(host):
            role, reason = NodeRole(node.Spec.Role), ""
        else:
            role = NodeRole.MANAGER if host.name in chosen else NodeRole.WORKER
            reason = self._explain_not_manager(host, ip) or explain_default_role(
                self.cluster.manager_count, chosen, host.name
            )
        address = "" if self._is_behind_nat(host, ip) else ip
        return Placement(host=host, ip=address, role=role, reason=reason)

    def _find_rules(self, placement: Placement, ip: str) -> list[FirewallRule]:
        host, rules = placement.host, []
        for port in self.cluster.list_ports(placement.role) if placement.ip else ():
            if self.probes.list_closed(host.name, ip, port):
                rules += _find_cure(self.cluster, host.firewalls, port)
            elif not self.probes.list_opened(host.name, ip, port):
                rules += _offer_rules(self.cluster, host.firewalls, port, Verdict.CLOSED)
        for port in self.cluster.list_public_ports(placement.role):
            rules += find_missing_rules(host.firewalls, port, Verdict.CLOSED)
        return rules

    def _find_manager_rules(self, manager: Manager) -> list[FirewallRule]:
        firewalls, rules = manager.firewalls or (), []
        for port in (manager.port, *self.cluster.node_ports):
            if self.probes.list_closed(manager.name, manager.ip, port):
                rules += _find_cure(self.cluster, firewalls, port)
            elif not self.probes.list_opened(manager.name, manager.ip, port):
                rules += _offer_rules(self.cluster, firewalls, port, Verdict.CLOSED)
        return rules

    def _check_manager(self, manager: Manager, plan: Plan) -> None:
        ports = (manager.port, *self.cluster.node_ports)
        blocked = [
            path
            for path in self.probes.list_closed(manager.name, manager.ip, *ports)
            if not (self.may_open and _find_cure(self.cluster, manager.firewalls or (), path.port))
        ]
        # WireGuard needs only one direction, so the manager may dial the node instead.
        dialled = {
            placement.host.name
            for placement in plan.placements
            if self.cluster.has_wireguard and placement.ip
            if not self._list_blocked(placement.host, placement.ip, self.cluster.node_ports)
        }
        if blocked:
            is_fatal = any(p.port == manager.port or p.source not in dialled for p in blocked)
            messages = plan.problems if is_fatal else plan.warnings
            messages.append(
                f"{manager.name}: {_describe_closed(self.cluster, blocked, manager.firewalls)}"
            )

    def _check_host(self, placement: Placement, ip: str, plan: Plan) -> None:
        host, node = placement.host, self.cluster.find_node(placement.host)
        plan.warnings.extend(
            _describe_denials(host, self.cluster.list_public_ports(placement.role))
        )
        if placement.role is NodeRole.MANAGER and (reason := self._explain_not_manager(host, ip)):
            plan.problems.append(f"{host.name} cannot be a manager: {reason}")
        elif not self.cluster.has_wireguard and (
            blocked := self._list_blocked(host, ip, self.cluster.node_ports)
        ):
            causes = _describe_closed(self.cluster, blocked, host.firewalls)
            plan.problems.append(
                f"{host.name}: {causes}. After `skep wireguard enable`, a worker needs no open port"
            )
        if node and node.Spec.Role == NodeRole.MANAGER and placement.role is NodeRole.WORKER:
            plan.problems.append(
                f"{host.name} is a manager already: run `docker node demote {host.facts.hostname}`"
            )


def _offer_rules(
    cluster: Cluster, firewalls: Sequence[Firewall], port: Port, *verdicts: Verdict
) -> list[FirewallRule]:
    """Return the missing rules for a port; none for VXLAN, since a rule admits any address."""
    return [] if port == cluster.vxlan_port else find_missing_rules(firewalls, port, *verdicts)


def _find_cure(cluster: Cluster, firewalls: Sequence[Firewall], port: Port) -> list[FirewallRule]:
    """Return the rules that open a closed port; none if the user's own rule refuses it."""
    if find_missing_rules(firewalls, port, Verdict.DENIED):
        return []
    return _offer_rules(cluster, firewalls, port, Verdict.CLOSED, Verdict.LIMITED)


def _describe_closed(
    cluster: Cluster, paths: Sequence[Path], firewalls: Sequence[Firewall] | None
) -> str:
    """Name the closed ports of one address, the firewall at fault, and the rules to add."""
    ports_by_cause: dict[str, list[str]] = {}
    commands: list[str] = []
    for port in dict.fromkeys(path.port for path in paths):
        if denials := find_missing_rules(firewalls or (), port, Verdict.DENIED):
            cause = f"a rule of your own in its {denials[0].tool} refuses {{}}: remove that rule"
        elif rules := find_missing_rules(firewalls or (), port, Verdict.CLOSED, Verdict.LIMITED):
            cause = f"its own {rules[0].tool} blocks {{}}"
            commands += map(format_rule, _find_cure(cluster, firewalls or (), port))
        elif firewalls is None:
            cause = "allow {} in its own firewall, and in any outside it"
        else:
            cause = (
                "its own firewall is open, so allow {} outside it: in the provider's firewall or "
                "security group, or in a router"
            )
        ports_by_cause.setdefault(cause, []).append(str(port))
    causes = [cause.format(" and ".join(ports)) for cause, ports in ports_by_cause.items()]
    if any(path.port == cluster.vxlan_port for path in paths):
        causes.append(
            f"{cluster.vxlan_port} has no authentication, so allow it only from the nodes"
        )
    if commands:
        causes.append(f"use --open-firewall, or run there: {'; '.join(commands)}")
    sources = ", ".join(dict.fromkeys(path.source for path in paths))
    return f"{sources} cannot reach it at {paths[0].ip}; {'; '.join(causes)}"


def _describe_denials(host: Host, ports: Sequence[Port]) -> Iterator[str]:
    for port in ports:
        for rule in find_missing_rules(host.firewalls, port, Verdict.DENIED):
            yield f"{host.name}: a rule of your own in its {rule.tool} refuses {port}, and stays"
