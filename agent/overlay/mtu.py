"""Track the link MTU: the size of the largest packet that passes between any two nodes.

    the node's interface ─┐                  ┌─► container routes
    its path probes ──────┼─► the minimum ───┘
    the leader ───────────┘◄── the minimum over all nodes

Nodes share their measurements, because a node probes only the peers to which it opens connections,
but also sends large replies to other peers.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final, Never

import structlog
from msgspec.structs import replace

from agent.host.core.addresses import Interface
from agent.wireguard.device import WireGuardDevice
from engine.networks.record import NetworkRecord
from engine.overlay.core.addressing import TunnelAddressing
from engine.overlay.core.overlay import clamp_to_min_mtu, compute_inner_mtu
from engine.overlay.encryption import is_encrypted
from engine.overlay.env import OverlayEnv
from engine.overlay.path_mtu import get_inner_mtu, get_route_mtu, set_link_mtu
from engine.overlay.record import has_explicit_mtu
from engine.paths.report import list_broken_paths
from skep.api.errors import SkepError
from skep.api.types.monitoring.node_health import MIN_LINK_MTU, BrokenPath, NodeProblem, PathFault
from skep.process.clock import Clock, wait_for_poll
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_ETHERNET_MTU: Final = 1500
_POLL_INTERVAL_S: Final = 5.0
# How long a lowered MTU is kept after it was last seen, as in the kernel's path MTU cache. This
# bridges gaps in the measurements: idle paths are not probed, and a new leader has no reports yet.
_HOLD_TIME_S: Final = 600.0


class MtuTracker:
    """Lowers the MTU of overlay networks at once, and raises it after a hold time.

    get_addresses:  returns the candidate tunnel endpoint addresses, most likely first.
    wireguard:      its MTU replaces that of the node's interface.
    measured_bytes: the MTU that this node measured and reports to the leader; 0 if at least 1500.
    """

    def __init__(
        self,
        env: OverlayEnv,
        clock: Clock,
        list_interfaces: Callable[[], Awaitable[list[Interface]]],
        get_addresses: Callable[[], Sequence[str]],
        wireguard: WireGuardDevice,
    ) -> None:
        self._env = env
        self._clock = clock
        self._list_interfaces = list_interfaces
        self._get_addresses = get_addresses
        self._wireguard = wireguard
        self._interfaces: Sequence[Interface] = ()
        self._cluster_mtu = 0
        self._seen_s: dict[int, float] = {}  # when each MTU was last observed
        self._started_s = clock.now_s()
        self._applied: tuple[int, bool, bool] | None = None
        self._has_failed = False
        self._changed = Notifier()
        self.measured_bytes = 0

    def set_cluster_mtu(self, link_mtu: int) -> None:
        """Set the smallest link MTU that any node has reported; 0 if there is none."""
        if link_mtu != self._cluster_mtu:
            self._cluster_mtu = link_mtu
            self._changed.notify()

    async def run(self) -> Never:
        """Track the link MTU until cancelled."""
        while True:
            inputs = self._list_inputs()
            await self.update()
            if inputs == self._list_inputs():
                await wait_first(
                    wait_for_poll(self._clock, _POLL_INTERVAL_S),
                    self._changed.wait(),
                    self._env.state.broken_paths_changed.wait(),
                    self._env.state.addressing_changed.wait(),
                    self._wireguard.changed.wait(),
                )

    async def update(self) -> None:
        """Measure once, and apply the result if it has changed."""
        try:
            self._interfaces = await self._list_interfaces()
        except SkepError as error:
            log.warning("overlay.interfaces_not_read", error=error.message)
        state = self._env.state
        state.wireguard_mtu = self._wireguard.mtu
        self.measured_bytes = self._measure()
        now_s = self._clock.now_s()
        self._seen_s |= dict.fromkeys({self.measured_bytes, self._cluster_mtu} - {0}, now_s)
        self._seen_s = {
            mtu: at_s for mtu, at_s in self._seen_s.items() if now_s - at_s < _HOLD_TIME_S
        }
        link_mtu, may_increase = (
            min(self._seen_s, default=0),
            now_s - self._started_s >= _HOLD_TIME_S,
        )
        desired = link_mtu, may_increase, state.addressing.phase.carries_traffic
        if desired != self._applied:
            if link_mtu != self._env.state.link_mtu:
                log.info("overlay.link_mtu_changed", link_mtu=link_mtu or _ETHERNET_MTU)
            self._has_failed = not await set_link_mtu(
                self._env, link_mtu, may_increase=may_increase
            )
            self._applied = None if self._has_failed else desired

    def list_broken_paths(self) -> list[BrokenPath]:
        """Return the broken paths, omitting large-packet loss that the lowered MTU has fixed."""
        paths = []
        for path in list_broken_paths(self._env):
            if path.fault is not PathFault.LOSES_LARGE_PACKETS or self._has_failed:
                paths.append(path)
            elif oversized := tuple(
                id_ for id_ in path.network_ids if not self._fits_path_mtu(id_, path)
            ):
                paths.append(replace(path, network_ids=oversized))
        return paths

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem for each network whose configured MTU is too large for the interface."""
        return [
            NodeProblem(reason="mtu-too-large", message=message, is_error=False)
            for message in diagnose_mtu(
                self._env.store.all(), self._interfaces, self._env.state.addressing
            )
        ]

    def _list_inputs(self) -> tuple[object, ...]:
        phase = self._env.state.addressing.phase
        return self._cluster_mtu, list_broken_paths(self._env), phase, self._wireguard.mtu

    def _measure(self) -> int:
        interface_mtus = (
            interface.mtu
            for address in self._get_addresses()
            for interface in self._interfaces
            if address in map(str, interface.addresses)
        )
        # WireGuard counts as soon as it is up, so that the routes fit before traffic moves there.
        interface_mtu = self._wireguard.mtu or next(interface_mtus, _ETHERNET_MTU)
        probed_mtus = (path.mtu_bytes for path in list_broken_paths(self._env) if path.mtu_bytes)
        smallest = min([interface_mtu, *probed_mtus])
        return max(smallest, MIN_LINK_MTU) if smallest < _ETHERNET_MTU else 0

    def _fits_path_mtu(self, network_id: str, path: BrokenPath) -> bool:
        network = self._env.store.find(network_id)
        if network is None:
            return True
        limit = get_inner_mtu(self._env, network, path.mtu_bytes)
        mtu = get_route_mtu(self._env, network, max(path.mtu_bytes, MIN_LINK_MTU)) or network.mtu
        # Use the IPv4 minimum MTU for the ingress network, because users cannot disable its IPv6.
        return clamp_to_min_mtu(mtu, 6 if network.ipv6 and not network.is_ingress else 4) <= limit


def diagnose_mtu(
    networks: Iterable[NetworkRecord], interfaces: Sequence[Interface], addressing: TunnelAddressing
) -> list[str]:
    """Return a message for each overlay network whose MTU option does not fit the interface."""
    problems = []
    for network in networks:
        if network.overlay is None or not has_explicit_mtu(network):
            continue
        address = addressing.choose_source(network.overlay.address)
        for interface in interfaces:
            if address not in map(str, interface.addresses):
                continue
            limit = compute_inner_mtu(address, interface.mtu, is_encrypted=is_encrypted(network))
            if network.mtu > limit:
                problems.append(
                    f"network {network.name}: its MTU of {network.mtu} does not fit into tunnels "
                    f"on {interface.name} (MTU {interface.mtu}), so large packets may be lost: "
                    "create the network again without that option, or with "
                    f"-o com.docker.network.driver.mtu={limit}"
                )
    return problems
