"""Delay (hold) connections to new HTTP services until the gateway is ready to serve them.

A node learns a service's VIP before its gateway has joined the network. A connection opened in that
window would bypass the gateway for its whole lifetime. A hold is an nftables rule in the client's
sandbox that drops the SYN, so that the client retransmits it later.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

import structlog

from engine.gateway.core.tables import HOLD_TABLE, HOLD_TIMEOUT_S, Elements, build_hold_elements
from engine.gateway.steering import list_client_sandboxes
from engine.networks.core.nft_batch import delete_table_script
from engine.networks.record import SandboxRecord
from engine.overlay.env import OverlayEnv
from engine.overlay.ports.overlay import NftTransaction
from skep.api.types.networking.overlay import NetworkUpdate
from skep.process.clock import Clock

log = structlog.get_logger(__name__)


class ConnectionHolds:
    """Tracks the VIPs whose connections are held. Each hold expires after `HOLD_TIMEOUT_S`."""

    def __init__(self, env: OverlayEnv, clock: Clock) -> None:
        self._env = env
        self._clock = clock
        # The deadline and the held addresses, by network.
        self._holds_by_network: dict[str, tuple[float, Elements]] = {}
        self._containers_with_holds: set[str] = set()
        self._lock = asyncio.Lock()

    async def hold_new_services(self, update: NetworkUpdate) -> None:
        """Hold connections to the update's new HTTP services, before DNS resolves their names."""
        network_id = update.network_id
        net_state = self._env.state.find(network_id)
        elements = {
            element: ""
            for service in update.services
            # Skip ingress entries (only they have published ports): no client uses their VIPs.
            if service.http is not None and not service.ports
            if net_state is None or service.id not in net_state.services
            for port in (service.http.port, *service.http.extra_ports)
            for element in build_hold_elements(service.addresses, port)
        }
        if not elements:
            return
        async with self._lock:
            self._holds_by_network[network_id] = (
                self._clock.now_s() + HOLD_TIMEOUT_S,
                self._get_active_holds(network_id) | elements,
            )
            restored = self._env.state.restored_container_ids
            records = list_client_sandboxes(self._env, {network_id})
            await self._write_tables(
                record for record in records if record.container_id not in restored
            )

    async def apply_to_sandbox(self, record: SandboxRecord) -> None:
        """Apply the active holds to a container that has just joined its networks."""
        if self._holds_by_network:
            async with self._lock:
                await self._write_tables([record])

    async def release(self, is_ready: Callable[[str], bool]) -> None:
        """Release the holds that have expired, and those of networks for which `is_ready` is true.

        A network is ready once the gateway either serves it or has failed.
        """
        async with self._lock:
            releasable = [
                id_
                for id_ in self._holds_by_network
                if is_ready(id_) or not self._get_active_holds(id_)
            ]
            for network_id in releasable:
                del self._holds_by_network[network_id]
            if releasable:
                await self._write_tables(
                    filter(None, map(self._env.store.sandbox, self._containers_with_holds))
                )

    def forget(self, container_id: str) -> None:
        """Drop the state of a container's sandbox."""
        self._containers_with_holds.discard(container_id)

    def _get_active_holds(self, network_id: str) -> dict[tuple[str, str], str]:
        deadline_s, elements = self._holds_by_network.get(network_id, (0.0, {}))
        return dict(elements) if self._clock.now_s() < deadline_s else {}

    async def _write_tables(self, records: Iterable[SandboxRecord]) -> None:
        transactions = []
        for record in list(records):
            container_id = record.container_id
            networks = (endpoint.network_id for endpoint in record.endpoints)
            if elements := {
                element: "" for id_ in networks for element in self._get_active_holds(id_)
            }:
                self._containers_with_holds.add(container_id)
                script = HOLD_TABLE.rebuild(elements)
            elif container_id in self._containers_with_holds:
                self._containers_with_holds.discard(container_id)
                script = delete_table_script(HOLD_TABLE.name)
            else:
                continue
            path = self._env.links.namespace_path(container_id)
            transactions.append(NftTransaction(container_id, path, script))
        errors = await self._env.nft.run_all(transactions) if transactions else {}
        for container_id, error in errors.items():
            log.info("gateway.hold_failed", container_id=container_id, error=error.message)
