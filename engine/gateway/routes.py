"""Configure the HTTP gateway's proxy with routes, and keep the nftables redirects in sync.

A `RoutePlan` is a proxy route together with the VIPs and published ports that redirect to it.
"""

from __future__ import annotations

from collections.abc import Mapping

from engine.gateway.core.plan import RoutePlan, get_main_key
from engine.gateway.core.route import ProxyRoute, is_for_other_port
from engine.gateway.core.tables import (
    RouteNftElements,
    build_host_port_elements,
    build_route_elements,
)
from engine.gateway.proxy import Proxy
from engine.gateway.sandbox import get_gwbridge_addresses
from engine.gateway.steering import GatewayDnat
from engine.overlay.env import OverlayEnv
from engine.overlay.ingress import release_port, reserve_port
from skep.api.errors import Forbidden, SkepError
from skep.api.types.networking.gateway import HTTP_PORT, HTTPS_PORT

# The key of the redirects for ports 80 and 443, which all routes with a host name share.
_HOST_NAMES_KEY = "host names"


class ServedRoutes:
    """The routes that this node serves. After an error or cancellation, call `replace` or `clear`.

    Each route is identified by a string key.
    """

    def __init__(self, env: OverlayEnv, proxy: Proxy, dnat: GatewayDnat) -> None:
        self._env = env
        self._proxy = proxy
        self._dnat = dnat
        self._ports = HostNamePorts(env)
        self._plans: dict[str, RoutePlan] = {}
        self._keys_with_hosts: set[str] = set()
        self._extra_port_keys: set[str] = set()

    @property
    def problems(self) -> list[str]:
        """Messages that explain why host-based routing on ports 80 and 443 is unavailable."""
        return self._ports.problems

    def list_keys_on_network(self, network_id: str) -> list[str]:
        """Return the keys of a network's routes."""
        return [key for key, plan in self._plans.items() if plan.network_id == network_id]

    async def update(self, changes: Mapping[str, RoutePlan | None]) -> None:
        """Add or update route plans by key; None removes a route. Errors: Internal.

        If `changes` has a service's main route, it must have all its extra ports that are to stay.
        """
        stale_keys = (key for key in self._extra_port_keys if get_main_key(key) in changes)
        changes = {**dict.fromkeys(stale_keys), **changes}
        changed = {key: plan for key, plan in changes.items() if self._plans.get(key) != plan}
        if not changed:
            return
        routes = {
            key: _get_route(plan)
            for key, plan in changed.items()
            if _get_route(plan) != _get_route(self._plans.get(key))
        }
        closed_keys = [
            key
            for key, plan in changed.items()
            if plan is None or is_for_other_port(_get_route(self._plans.get(key)), plan.route)
        ]
        self._store_plans(changed)
        # Remove redirects first: the proxy may reassign a removed route's port to another route.
        await self._dnat.update_rules(dict.fromkeys(closed_keys))
        if routes:
            await self._proxy.apply(routes)
        rules = {key: self._build_rules(key) for key in changed}
        await self._dnat.update_rules(rules | {_HOST_NAMES_KEY: self._sync_host_name_ports()})

    async def replace(self, plans: Mapping[str, RoutePlan], *, replace_all: bool) -> None:
        """Replace all route plans and rebuild the nftables tables. Errors: Internal.

        Unless `replace_all` is set, the proxy keeps the routes that a previous daemon configured.
        """
        removed: dict[str, None] = dict.fromkeys(self._plans.keys() - plans.keys())
        self._store_plans({**removed, **plans})
        await self._dnat.update_rules(removed)
        routes = {key: plan.route for key, plan in plans.items()}
        await self._proxy.apply({**removed, **routes}, replace_all=replace_all)
        rules = {key: self._build_rules(key) for key in plans}
        rules[_HOST_NAMES_KEY] = self._sync_host_name_ports()
        await self._dnat.rebuild({key: value for key, value in rules.items() if value})

    async def retry_ports(self) -> None:
        """Retry reserving ports 80 and 443, and redirect them on success. Errors: Internal."""
        await self._dnat.update_rules({_HOST_NAMES_KEY: self._sync_host_name_ports()})

    async def clear(self) -> None:
        """Stop redirecting connections to the proxy. Errors: Internal."""
        self._store_plans(dict.fromkeys(self._plans))
        self._ports.release()
        await self._dnat.rebuild({})

    def _store_plans(self, changes: Mapping[str, RoutePlan | None]) -> None:
        for key, plan in changes.items():
            self._keys_with_hosts.discard(key)
            self._extra_port_keys.discard(key)
            if plan is None:
                self._plans.pop(key, None)
                continue
            self._plans[key] = plan
            if plan.route.http.hosts:
                self._keys_with_hosts.add(key)
            if get_main_key(key) != key:
                self._extra_port_keys.add(key)

    def _build_rules(self, key: str) -> RouteNftElements | None:
        port = self._proxy.get_route_port(key) if key in self._plans else 0
        return build_route_elements(self._plans[key], port) if port else None

    def _sync_host_name_ports(self) -> RouteNftElements | None:
        """Reserve or release ports 80 and 443, and return the rules for the reserved ports."""
        if not self._keys_with_hosts:
            self._ports.release()
            return None
        self._ports.reserve()
        return build_host_port_elements(get_gwbridge_addresses(self._env), self._ports.reserved)


def _get_route(plan: RoutePlan | None) -> ProxyRoute | None:
    return None if plan is None else plan.route


class HostNamePorts:
    """Reserves host ports 80 and 443 while any route has a host name.

    reserved: the ports that are currently reserved.
    problems: one message for each port that could not be reserved.
    """

    def __init__(self, env: OverlayEnv) -> None:
        self._env = env
        self.reserved: list[int] = []
        self.problems: list[str] = []

    def reserve(self) -> None:
        """Reserve each port that is free."""
        self.problems = []
        if not self._env.settings.current.iptables:
            self.problems.append("host names are not served: the daemon runs with iptables=false")
            return
        for port in (HTTP_PORT, HTTPS_PORT):
            if port in self.reserved:
                continue
            try:
                reserve_port(self._env, ("tcp", port))
            except Forbidden:
                self.problems.append(
                    f"host names are not served on port {port}: a rootless daemon needs "
                    f"`sysctl net.ipv4.ip_unprivileged_port_start={HTTP_PORT}`"
                )
            except SkepError:
                owner = self._describe_port_owner(port)
                self.problems.append(f"host names are not served on port {port}: {owner} uses it")
            else:
                self.reserved.append(port)

    def release(self) -> None:
        """Release the ports."""
        for port in self.reserved:
            release_port(self._env, ("tcp", port))
        self.reserved, self.problems = [], []

    def _describe_port_owner(self, port: int) -> str:
        for record in self._env.store.all_sandboxes():
            if any(
                (mapping.protocol, mapping.host_port) == ("tcp", port)
                for mapping in record.port_mappings
            ):
                return f"the container {record.container_name}"
        return f"another program (see `ss -ltnp sport = :{port}`)"
