"""Stop load-balancing to tasks on unreachable nodes, and resume when their tunnels recover."""

from __future__ import annotations

from collections.abc import Collection

import structlog

from engine.networks.record import NetworkRecord
from engine.overlay.encryption import is_encrypted
from engine.overlay.env import OverlayEnv
from engine.overlay.flows import delete_stuck_flows, rebalance_flows
from engine.overlay.ingress import set_published_services
from engine.overlay.namespace import get_network_state, list_overlay_networks
from engine.overlay.networks import set_unreachable_nodes
from engine.paths.core.routes import PathKey
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)


class TargetWithdrawal:
    """Applies the results of probes to the services of all networks."""

    def __init__(self, env: OverlayEnv) -> None:
        self._env = env
        # The ids of the services whose published ports could not be updated, by network id.
        self._failed_updates: dict[str, set[str]] = {}

    @property
    def has_failed(self) -> bool:
        """Whether part of the last `apply` call failed and must be retried."""
        return bool(self._failed_updates)

    async def apply(self, paths: Collection[PathKey]) -> None:
        """Stop sending new connections over these paths, and resume on all others."""
        env = self._env
        changed: dict[str, set[str]] = {}
        to_retry, self._failed_updates = self._failed_updates, {}
        async with env.state.update_lock:
            for network in list_overlay_networks(env):
                addresses = _select_addresses(network, paths)
                service_ids = await set_unreachable_nodes(env, network, addresses)
                if service_ids := service_ids | to_retry.get(network.id, set()):
                    changed[network.id] = service_ids
                    if network.is_ingress:
                        await self._update_published_ports(network, service_ids)
        for network_id, service_ids in changed.items():
            if env.state.gateway is not None:
                await env.state.gateway.refresh_routes(network_id, service_ids)
        # Delete conntrack flows last: until the nftables tables are updated, their clients could be
        # sent to the same unreachable target again.
        for network_id in changed:
            if (net_state := env.state.find(network_id)) is not None:
                await rebalance_flows(env, network_id, net_state.list_withdrawn_addresses())

    async def reset_stuck_connections(self, paths: Collection[PathKey]) -> None:
        """Reset established connections over these paths that are stuck waiting for a reply."""
        for network in list_overlay_networks(self._env):
            if (net_state := self._env.state.find(network.id)) is not None:
                addresses = net_state.list_withdrawn_addresses(_select_addresses(network, paths))
                await delete_stuck_flows(self._env, network.id, addresses)

    async def _update_published_ports(self, network: NetworkRecord, service_ids: set[str]) -> None:
        net_state = get_network_state(self._env, network)
        # Skip services unknown on this network: their ports may belong to a newer ingress network.
        services = {
            id_: service
            for id_ in service_ids & self._env.state.published.keys()
            if (service := net_state.get_usable_service(id_)) is not None
        }
        try:
            if services:
                await set_published_services(self._env, network.id, services)
        except SkepError as error:
            log.warning("paths.ports_not_changed", error=error.message)
            self._env.state.host_mesh = self._env.state.sandbox_mesh = None
            self._failed_updates[network.id] = service_ids


def _select_addresses(network: NetworkRecord, paths: Collection[PathKey]) -> frozenset[str]:
    return frozenset(path.address for path in paths if path.is_encrypted == is_encrypted(network))
