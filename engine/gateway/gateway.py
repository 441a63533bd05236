"""The node's HTTP gateway: a reverse proxy configured by the managers' overlay network updates.

The gateway runs while the managers assign it an address on at least one network. If it fails, the
node falls back to connection-level load balancing, `report` includes the error, and `repair`
retries.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping

import structlog
from msgspec.structs import replace

from engine.gateway import sandbox
from engine.gateway.core.plan import (
    AddressesByNetwork,
    GatewayEndpoint,
    RoutePlan,
    build_route_plans,
    update_addresses,
)
from engine.gateway.holds import ConnectionHolds
from engine.gateway.proxy import Proxy
from engine.gateway.routes import ServedRoutes
from engine.gateway.steering import GatewayDnat
from engine.networks.sandbox import SYSTEM_SANDBOXES
from engine.overlay.env import OverlayEnv
from skep.api.errors import SkepError
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.api.types.networking.gateway import GatewayReport, HostCertificate
from skep.api.types.networking.overlay import NetworkUpdate, OverlayUpdate
from skep.process.backoff import Backoff
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_RETRY_BACKOFF = Backoff(initial_s=2.0, max_s=30.0)
_FALLBACK_NOTE = "this node balances by connection, and serves no host names"


class Gateway:
    """Implements `NodeGateway`."""

    def __init__(self, env: OverlayEnv, proxy: Proxy, clock: Clock) -> None:
        self._env = env
        self._proxy = proxy
        self._clock = clock
        self._dnat = GatewayDnat(env)
        self._routes = ServedRoutes(env, proxy, self._dnat)
        self._holds = ConnectionHolds(env, clock)
        self._lock = asyncio.Lock()
        # None until the first update, so that a previous daemon's proxy keeps its routes till then.
        self._addresses: AddressesByNetwork | None = None
        self._endpoints: Mapping[str, GatewayEndpoint] = {}
        self._is_running = False
        # True if all routes are installed in the proxy and nftables, so updates can be incremental.
        self._is_synced = False
        self._failure = ""
        self._network_problems: list[str] = []
        self._proxy_problem = ""
        self._draining_tasks: frozenset[str] = frozenset()
        self._retries = 0
        self._retry_at_s = 0.0

    async def adopt(self) -> None:
        """Resume supervising the proxy of a previous daemon, keeping its routes."""
        async with self._lock:
            try:
                await self._start()
            except SkepError as error:
                await self._fall_back(error)

    async def prepare(self, update: OverlayUpdate) -> None:
        """Apply the latency-sensitive part of an update, before the overlay networks apply it.

        This applies new canary weights, and delays connections to new services until the gateway
        can serve them (see `holds.py`).
        """
        async with self._lock:
            for network in () if self._failure else update.networks:
                await self._holds.hold_new_services(network)
            if self._is_synced and not update.is_complete:
                plan_groups = map(self._build_early_plans, update.networks)
                await self._apply_changes(
                    {key: plan for plans in plan_groups for key, plan in plans.items()}
                )

    async def apply(self, update: OverlayUpdate) -> None:
        """Apply an update after the overlay networks have applied it."""
        async with self._lock:
            old_addresses = self._addresses
            self._addresses = addresses = update_addresses(
                old_addresses or {}, update, self._env.state.node_id
            )
            has_new_snapshot = any(
                network.network and network.network_id in addresses for network in update.networks
            )
            if addresses != old_addresses or has_new_snapshot:
                self._is_synced = False
            if self._is_synced:
                plan_groups = (
                    self._build_plans(network.network_id, _list_changed_service_ids(network))
                    for network in update.networks
                )
                await self._apply_changes(
                    {key: plan for plans in plan_groups for key, plan in plans.items()}
                )
            # After a failure, leave retries to `repair`: each attempt would delay overlay updates.
            if not self._is_synced and (not self._failure or addresses != old_addresses):
                await self._sync()
            await self._holds.release(lambda id_: id_ in addresses or bool(self._failure))

    async def refresh_routes(self, network_id: str, service_ids: Iterable[str]) -> None:
        """Update routes after this node, not a manager, detects a change in the usable tasks."""
        async with self._lock:
            if self._is_synced:
                await self._apply_changes(self._build_plans(network_id, service_ids))
            if not self._is_synced and not self._failure and self._addresses:
                await self._sync()

    async def abort_connections(self, network_id: str, addresses: Collection[str]) -> None:
        """Abort the proxy's connections to these tasks, with their requests and WebSockets."""
        if self._is_running and network_id in self._endpoints:
            await self._proxy.abort_connections(addresses)

    async def repair(self) -> None:
        """Retry failed steps whose backoff has expired."""
        async with self._lock:
            if self._addresses is None:
                return
            if self._is_synced and self._routes.problems:
                try:
                    await self._routes.retry_ports()
                except SkepError as error:
                    log.warning("gateway.ports_not_served", error=error.message)
                    self._is_synced = False
            if self._is_synced and not self._network_problems:
                self._retries = 0
            elif self._clock.now_s() >= self._retry_at_s:
                await self._sync()
                self._retry_at_s = self._clock.now_s() + _RETRY_BACKOFF.delay_s(self._retries, 0)
                self._retries += 1

    async def steer(self, container_id: str) -> None:
        """Install the DNAT rules that redirect a container's HTTP connections to the gateway.

        Errors:  Internal.
        """
        record = self._env.store.sandbox(container_id)
        if record is not None and container_id not in SYSTEM_SANDBOXES:
            await self._holds.apply_to_sandbox(record)
            await self._dnat.apply_to_sandbox(record)

    def forget(self, container_id: str) -> None:
        """Drop the state of a sandbox that is being removed."""
        self._holds.forget(container_id)
        self._dnat.forget(container_id)

    def map_host_ports(self) -> dict[int, int]:
        """Map each host TCP port that is redirected over IPv4 to its gateway port."""
        return self._dnat.map_host_ports()

    def list_certificates(self, service_id: str) -> list[HostCertificate]:
        """Return the certificates that the proxy serves for a service."""
        return self._proxy.list_certificates(service_id)

    async def list_draining_tasks(self) -> frozenset[str]:
        """Return the tasks that were removed from their routes but have in-flight requests."""
        try:
            self._draining_tasks = (
                await self._proxy.list_draining_tasks() if self._is_running else frozenset()
            )
        except SkepError as error:
            log.warning("gateway.draining_unknown", error=error.message)
            self._is_synced = False
        return self._draining_tasks

    async def report(self) -> GatewayReport | None:
        """Return request counts and problems, or None if this node needs no gateway."""
        if not self._addresses and not self._is_running and not self._failure:
            return None
        report = await self._proxy.report() if self._is_running else GatewayReport()
        if report.problem != self._proxy_problem:
            # The proxy may be down or may have stale routes, so make `repair` run a full sync.
            self._proxy_problem = report.problem
            self._is_synced = False
        problems = self._failure, *self._network_problems, *self._routes.problems, report.problem
        return replace(report, problem="; ".join(filter(None, problems)))

    async def take_traffic(self) -> tuple[TaskTraffic, ...]:
        """Return the requests that have finished since the previous call, by service and task."""
        return await self._proxy.take_traffic() if self._is_running else ()

    async def diagnose(self) -> list[str]:
        """Return messages that describe problems and nftables drift. Errors: Internal."""
        report = await self.report()
        messages = [report.problem] if report is not None and report.problem else []
        async with self._lock:
            if self._is_synced and self._is_running:
                messages += await self._dnat.diagnose()
        return [f"HTTP gateway: {message}" for message in messages]

    async def detach(self) -> None:
        """Leave the proxy running for the next daemon."""
        if self._is_running:
            self._is_running = self._is_synced = False
            await self._proxy.detach()

    async def close(self) -> None:
        """Remove the routes, the proxy and the sandbox. Errors: Internal."""
        async with self._lock:
            self._addresses = {}
            await self._holds.release(lambda _: True)
            await self._remove()

    async def _apply_changes(self, plans: Mapping[str, RoutePlan | None]) -> None:
        """Apply an incremental change. After a failure, the gateway is no longer in sync."""
        try:
            await self._routes.update(plans)
        except SkepError as error:
            log.warning("gateway.change_failed", error=error.message)
            self._is_synced = False
        except BaseException:
            self._is_synced = False
            raise

    async def _sync(self) -> None:
        """Reconcile the sandbox, the proxy and nftables with the node's full overlay state."""
        self._is_synced = False
        try:
            if self._addresses:
                await self._serve(self._addresses)
            else:
                await self._remove()
        except SkepError as error:
            await self._fall_back(error)

    async def _serve(self, addresses: AddressesByNetwork) -> None:
        env = self._env
        for network_id in sandbox.find_outdated_networks(env, addresses):
            await self._routes.update(dict.fromkeys(self._routes.list_keys_on_network(network_id)))
            await sandbox.leave_network(env, network_id)
        if not self._is_running:
            await self._start()
        self._network_problems = await sandbox.join_networks(env, addresses)
        self._endpoints = sandbox.get_overlay_endpoints(env)
        plans: dict[str, RoutePlan | None] = {}
        has_full_state = True
        for network_id in self._endpoints:
            net_state = env.state.find(network_id)
            if net_state is not None and net_state.is_synced:
                plans |= self._build_plans(network_id, net_state.services)
            else:
                has_full_state = False
        active_plans = {key: plan for key, plan in plans.items() if plan is not None}
        await self._routes.replace(active_plans, replace_all=has_full_state)
        self._failure, self._is_synced = "", True

    async def _start(self) -> None:
        if not sandbox.has_sandbox(self._env):
            # Do not adopt a proxy that is still running in a deleted network namespace.
            await self._proxy.stop()
        await sandbox.ensure_sandbox(self._env)
        await self._proxy.start(sandbox.sandbox_path(self._env))
        self._is_running = True

    async def _stop(self) -> None:
        self._is_running = self._is_synced = False
        self._network_problems = []
        try:
            await self._routes.clear()
        finally:
            await self._proxy.stop()

    async def _remove(self) -> None:
        if sandbox.has_sandbox(self._env):
            await self._stop()
            await sandbox.remove_sandbox(self._env)
        self._endpoints = {}
        self._failure, self._is_synced = "", True

    async def _fall_back(self, error: SkepError) -> None:
        """Fall back to connection-level load balancing.

        The proxy is stopped, because it would keep sending its clients to outdated tasks.
        """
        failure = f"{error.message} ({_FALLBACK_NOTE})"
        if failure != self._failure:
            log.warning("gateway.failed", error=error.message)
        self._failure = failure
        try:
            await self._stop()
        except SkepError as stop_error:
            log.warning("gateway.not_stopped", error=stop_error.message)

    def _build_plans(
        self, network_id: str, service_ids: Iterable[str]
    ) -> dict[str, RoutePlan | None]:
        endpoint, net_state = self._endpoints.get(network_id), self._env.state.find(network_id)
        plans: dict[str, RoutePlan | None] = {}
        if endpoint is not None and net_state is not None:
            for service_id in service_ids:
                service = net_state.get_usable_service(service_id)
                plans |= build_route_plans(endpoint, service_id, service, net_state.members)
        return plans

    def _build_early_plans(self, update: NetworkUpdate) -> dict[str, RoutePlan | None]:
        """Return the plans that can be applied early, before the overlay networks are updated.

        These are the plans of updated HTTP services whose tasks this node already knows.
        """
        network_id = update.network_id
        endpoint, net_state = self._endpoints.get(network_id), self._env.state.find(network_id)
        plans: dict[str, RoutePlan | None] = {}
        if endpoint is None or net_state is None or update.network is not None or update.targets:
            return plans
        for service in update.services:
            if service.http is not None and net_state.members.keys() >= service.targets.keys():
                usable = net_state.filter_service(service)
                plans |= build_route_plans(endpoint, service.id, usable, net_state.members)
        return plans


def _list_changed_service_ids(update: NetworkUpdate) -> list[str]:
    return [
        *update.removed_services,
        *(service.id for service in update.services),
        *(change.service_id for change in update.targets),
    ]
