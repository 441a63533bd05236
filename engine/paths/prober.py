"""Probe the tunnel paths to other nodes, report failed paths, and stop load-balancing over them.

A load-balancing target behind a failed path is *withdrawn*: it gets no new connections. The prober
works without a manager, using the endpoints (members) and services that the node already knows.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable

import structlog

from engine.overlay.core.overlay import default_mtu
from engine.overlay.env import OverlayEnv
from engine.paths.core.monitor import PathMonitor
from engine.paths.core.path import TICK_S, Path
from engine.paths.core.routes import PathKey
from engine.paths.networks import ProbedNetworks
from engine.paths.sockets import TunnelSockets, is_host_up
from engine.paths.withdraw import TargetWithdrawal
from skep.api.types.monitoring.node_health import BrokenPath, PathFault
from skep.api.types.networking.wireguard import is_wireguard_address
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

# The cost of listing the paths grows with the number of members, so the refresh interval does too.
_MEMBERS_PER_REFRESH_TICK = 200
_REFRESH_TICKS = 20
_RETRY_S = 2.0
_HOSTS_PER_CHECK = 16
_HOST_CHECK_INTERVAL_S = 2.0
# Reset stuck connections only after an outage this long, so that they survive shorter outages.
_RESET_AFTER_TICKS = 300
_RESET_INTERVAL_S = 5.0
_PROBE_NOW_TIMEOUT_S = 8.0


async def run_prober(env: OverlayEnv, clock: Clock) -> None:
    """Probe until cancelled. After an unexpected error, restore all targets and start again."""
    while True:
        try:
            sockets = TunnelSockets()
            try:
                await Prober(env, ProbedNetworks(env, sockets), clock, is_host_up).run()
            finally:
                await sockets.close_all()
        except Exception:
            log.exception("paths.prober_failed")
        await clock.sleep(_RETRY_S)


class Prober:
    """Runs the probes, and applies their results in separate tasks, so that no probe is delayed."""

    def __init__(
        self,
        env: OverlayEnv,
        networks: ProbedNetworks,
        clock: Clock,
        check_host: Callable[[str], Awaitable[bool]],
    ) -> None:
        self._env = env
        self._networks = networks
        self._clock = clock
        self._check_host = check_host
        self._monitor = PathMonitor(secrets.randbits(32))
        self._withdrawal = TargetWithdrawal(env)
        self._withdrawn: frozenset[PathKey] = frozenset()
        # Whether the peer host of each failed path is up, least recently checked first.
        self._is_host_up: dict[PathKey, bool] = {}
        self._refreshed_at = -_REFRESH_TICKS
        self._refresh_ticks = 0
        self._apply_needed = asyncio.Event()
        self._ticked = Notifier()
        self._withdrawn_changed = Notifier()

    async def run(self) -> None:
        """Restore any previously withdrawn targets, then probe until cancelled."""
        self._apply_needed.set()
        self._env.state.probe_paths = self._probe_now
        try:
            await wait_first(
                self._run_probe_loop(),
                self._apply_withdrawals(),
                self._check_hosts(),
                self._reset_stuck_periodically(),
            )
        finally:
            self._env.state.probe_paths = None
            self._env.state.silent_node_ids = set()

    async def _run_probe_loop(self) -> None:
        monitor, networks, ticks = self._monitor, self._networks, 0
        while True:
            if self._is_refresh_due():
                await self._refresh()
            networks.send(monitor.advance(ticks, *networks.receive()))
            self._publish_results()
            if monitor or self._env.state.has_peers:
                ticks = monitor.ticks_to_sleep
                await self._clock.sleep(ticks * TICK_S)
            else:
                await self._env.state.changed.wait()
                ticks = _REFRESH_TICKS

    def _is_refresh_due(self) -> bool:
        age = self._monitor.tick - self._refreshed_at
        if self._env.state.changed.is_set():
            return age >= self._refresh_ticks or self._monitor.is_about_to_withdraw
        return age >= _REFRESH_TICKS or self._networks.has_lost_tunnel

    async def _refresh(self) -> None:
        self._env.state.changed.clear()
        self._refreshed_at = self._monitor.tick
        if (paths := await self._networks.refresh()) is not None:
            self._monitor.set_paths(paths)
            self._refresh_ticks = self._networks.member_count // _MEMBERS_PER_REFRESH_TICK
            if self._withdrawn:
                # Reapply the withdrawals, so that they also cover any new networks.
                self._apply_needed.set()

    def _publish_results(self) -> None:
        """Publish the monitor's withdrawn and broken paths, and log any changes."""
        state, withdrawn = self._env.state, self._monitor.withdrawn
        if withdrawn != self._withdrawn:
            for key in withdrawn - self._withdrawn:
                log.info("path.withdrawn", address=key.address, is_encrypted=key.is_encrypted)
            for key in self._withdrawn - withdrawn:
                is_restored = self._monitor.has_replied(key)
                event = "path.restored" if is_restored else "path.no_longer_probed"
                log.info(event, address=key.address, is_encrypted=key.is_encrypted)
                self._is_host_up.pop(key, None)
            self._withdrawn = withdrawn
            self._apply_needed.set()
            self._withdrawn_changed.notify()
        state.silent_node_ids = {
            path.spec.node_id
            for path in self._monitor.list_silent()
            if not self._is_host_up.get(path.key)
        }
        broken = sorted(self._monitor.list_broken(), key=lambda path: path.key)
        reports = tuple(filter(None, map(self._describe, broken)))
        if reports != state.broken_paths:
            for report in set(reports) - set(state.broken_paths):
                log.warning("path.broken", address=report.address, fault=report.fault)
            state.broken_paths = reports
            state.broken_paths_changed.notify()
        self._ticked.notify()

    def _describe(self, path: Path) -> BrokenPath | None:
        """Describe a broken path; return None for a failed path until its host has been checked."""
        key, mtu_bytes = path.key, 0
        is_withdrawn = self._monitor.is_outage_reportable(path)
        if path.loss.is_high and not (is_withdrawn and path.is_failed):
            fault = PathFault.LOSSY  # MTU discovery is unreliable under high loss
        elif not is_withdrawn:
            fault = PathFault.LOSES_LARGE_PACKETS
            overhead_bytes = -default_mtu(key.address, is_encrypted=key.is_encrypted, link_mtu=0)
            mtu_bytes = path.mtu_discovery.limit_bytes + overhead_bytes
        elif key in self._is_host_up or not path.is_failed:
            fault = PathFault.BLOCKED if self._is_host_up.get(key) else PathFault.SILENT
        else:
            return None
        is_wireguard = is_wireguard_address(key.address)
        return BrokenPath(
            node_id=path.spec.node_id,
            address=path.spec.direct_address,
            fault=fault,
            port=self._env.state.addressing.port if is_wireguard else path.spec.port,
            is_wireguard=is_wireguard,
            is_encrypted=key.is_encrypted,
            network_ids=path.spec.network_ids,
            mtu_bytes=mtu_bytes,
        )

    async def _apply_withdrawals(self) -> None:
        while True:
            await self._apply_needed.wait()
            self._apply_needed.clear()
            await self._withdrawal.apply(self._withdrawn)
            if self._withdrawal.has_failed:
                await wait_first(self._clock.sleep(_RETRY_S), self._apply_needed.wait())
                self._apply_needed.set()

    async def _check_hosts(self) -> None:
        """Check unreachable hosts in batches, to distinguish a dead host from a blocked tunnel."""
        while True:
            await self._withdrawn_changed.wait_for(lambda: bool(self._withdrawn))
            failed = {path.key: path for path in self._monitor.list_failed()}
            keys = [*failed.keys() - self._is_host_up.keys(), *filter(failed.get, self._is_host_up)]
            paths = [failed[key] for key in keys[:_HOSTS_PER_CHECK]]
            results = await asyncio.gather(*(self._is_machine_up(path) for path in paths))
            # Wait, so that a host that has just come back up is not reported as blocked.
            await self._clock.sleep(_HOST_CHECK_INTERVAL_S / 2)
            for path, is_up in zip(paths, results, strict=True):
                if path.is_failed and path.key in self._withdrawn:
                    self._is_host_up.pop(path.key, None)
                    self._is_host_up[path.key] = is_up
            if all(path.key in self._is_host_up for path in self._monitor.list_failed()):
                await self._clock.sleep(_HOST_CHECK_INTERVAL_S / 2)

    async def _is_machine_up(self, path: Path) -> bool:
        """Check a peer's machine outside WireGuard, unless another node has the same address."""
        return path.spec.has_own_address and await self._check_host(path.spec.direct_address)

    async def _reset_stuck_periodically(self) -> None:
        while True:
            await self._withdrawn_changed.wait_for(lambda: bool(self._withdrawn))
            await self._clock.sleep(_RESET_INTERVAL_S)
            cutoff = self._monitor.tick - _RESET_AFTER_TICKS
            failed = self._monitor.list_failed()
            if paths := [path.key for path in failed if (path.withdrawn_at or 0) <= cutoff]:
                await self._withdrawal.reset_stuck_connections(paths)

    async def _probe_now(self) -> None:
        if not self._env.state.has_peers:
            return
        self._monitor.request_checks()

        def is_done() -> bool:
            reported = len(self._env.state.broken_paths) == len(self._monitor.list_broken())
            return reported and self._monitor.is_settled

        async def wait_until_done() -> None:
            await self._ticked.wait()
            await self._ticked.wait_for(is_done)

        await wait_first(wait_until_done(), self._clock.sleep(_PROBE_NOW_TIMEOUT_S))
