"""A running WireGuard interface: its link and table, and the tasks for its peers and its MTU."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Never

import structlog

from engine.networks.adapters.host_links import translate_errors
from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.core.nft_batch import delete_table_script
from engine.networks.ports.network import Firewall
from engine.settings import LiveSettings
from engine.wireguard.core.config import select_peers
from engine.wireguard.core.firewall import get_table_name, table_script
from engine.wireguard.core.mtu import compute_route_mtu
from engine.wireguard.core.peers import PeerTable
from engine.wireguard.keys import KeyFiles
from engine.wireguard.link import INTERFACE, LinkLayout, WireGuardLink
from engine.wireguard.monitor import PeerMonitor
from engine.wireguard.path_mtu import measure_path_mtus
from engine.wireguard.sockets import read_link_mtu
from engine.wireguard.state_files import LearnedPaths, StateFiles
from engine.wireguard.tools import WgTimedOut
from skep.api.errors import SkepError
from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPeerStatus, WireGuardRoute
from skep.process.clock import Clock
from skep.process.tasks import cancel, finish_in_thread, wait_first

log = structlog.get_logger(__name__)

_MANAGER_PORT: Final = 2377  # `engine/paths` connects to it, to learn whether a machine is up
_MTU_INTERVAL_S: Final = 30
_SAVE_PAUSE_S: Final = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceEnv:
    """The dependencies of a device. `lock` orders all changes of the interface."""

    settings: LiveSettings
    clock: Clock
    ruleset: HostRuleset
    firewall: Firewall
    link: WireGuardLink
    key_files: KeyFiles
    state_files: StateFiles
    lock: asyncio.Lock
    on_change: Callable[[], None]
    on_damage: Callable[[], None]
    get_peer_port: Callable[[], int]


class Device:
    """Exists while WireGuard is on. Callers hold the environment's lock."""

    def __init__(self, env: DeviceEnv, learned: LearnedPaths) -> None:
        self.mtu = learned.mtu
        self.statuses: tuple[WireGuardPeerStatus, ...] = ()
        self.faults: tuple[str, ...] = ()
        self._env = env
        self._learned = learned
        self._table = PeerTable(learned.endpoints)
        self._monitor = PeerMonitor(env.link.name, self._table, env.key_files, env.clock)
        self._monitor.on_synced = self._update_statuses
        self._layout: LinkLayout | None = None
        self._link_mtu = self.mtu
        self._applied: tuple[WireGuardConfig, str] | None = None
        self._script = ""
        self._paths_changed = asyncio.Event()
        self._learned_changed = asyncio.Event()
        self._tasks: list[asyncio.Task[Never]] = []

    async def ensure(self, config: WireGuardConfig, public_key: str) -> list[str]:
        """Make the host match a configuration, and list the parts that were missing.

        Errors:  SkepError.
        """
        if self._applied != (config, public_key):
            peers, self.faults = select_peers(config, public_key)
            self._table.configure(config, peers)
            self._monitor.public_key, self._monitor.port = public_key, config.Port
            slots = frozenset({0, config.RelaySlot, *(peer.RelaySlot for peer in peers)})
            self._layout = LinkLayout(config.Address, slots, is_relay=bool(config.RelaySlot))
            self._applied = config, public_key
        await self._ensure_firewall(config)  # before the interface can receive a packet
        restored = await self._ensure_link()
        try:
            with translate_errors(f"configure {INTERFACE}"):
                self._monitor.listen(config.Address)
                await self._monitor.sync(has_lost_sessions=INTERFACE in restored)
        except WgTimedOut:
            await finish_in_thread(self._env.link.kill_userspace)  # the next repair starts another
            raise
        if not self._tasks:
            monitor = self._monitor.run(self._env.lock, self._env.on_damage)
            loops = monitor, self._follow_mtu(), self._save_paths()
            self._tasks = [asyncio.create_task(loop, name="wireguard") for loop in loops]
        return restored

    async def announce_next_key(self) -> None:
        """Tell the peers that this node is about to use its next key."""
        await self._monitor.announce_next_key()

    async def close(self) -> None:
        """Stop the tasks. The interface stays, and keeps carrying traffic."""
        await cancel(*self._tasks)
        self._monitor.handover.release()
        self._monitor.close()

    async def _ensure_firewall(self, config: WireGuardConfig) -> None:
        env, settings = self._env, self._env.settings.current
        tcp_ports = {_MANAGER_PORT, env.get_peer_port()} - {0}
        table = get_table_name(settings.firewall_table)
        if (script := table_script(table, env.link.name, config, tcp_ports)) != self._script:
            await env.ruleset.run(script)
            await env.firewall.open_interface(env.link.name, is_forwarding=bool(config.RelaySlot))
            self._script = script

    async def _ensure_link(self) -> list[str]:
        assert self._layout is not None
        return await finish_in_thread(self._env.link.ensure, self._layout, self._link_mtu, self.mtu)

    def _update_statuses(self) -> None:
        old, self.statuses = self.statuses, self._table.list_statuses()
        if old == self.statuses:
            return
        known_ids = {status.NodeID for status in old}
        for status in set(self.statuses).difference(old):
            if status.NodeID not in known_ids:
                continue
            log.info(
                "wireguard.route_changed",
                node_id=status.NodeID,
                route=status.Route,
                via=status.Endpoint or status.RelayID,
            )
        self._paths_changed.set()
        self._learned_changed.set()
        self._env.on_change()

    async def _follow_mtu(self) -> Never:
        """Measure each new direct path at once, and all of them regularly."""
        clock, due_s = self._env.clock, 0.0
        endpoints: dict[str, str] = {}
        mtus: dict[str, int] = {}
        while True:
            await wait_first(self._paths_changed.wait(), clock.sleep(due_s - clock.now_s()))
            self._paths_changed.clear()
            old, endpoints = endpoints, self._table.list_endpoints(WireGuardRoute.DIRECT)
            if clock.now_s() >= due_s:
                old, due_s = {}, clock.now_s() + _MTU_INTERVAL_S
            # An absent peer keeps its result, so that its restart does not change the MTU.
            absent = self._table.list_endpoints(WireGuardRoute.UNREACHABLE)
            mtus = {a: mtu for a, mtu in mtus.items() if a in endpoints or a in absent}
            addresses = [address for address in endpoints if endpoints[address] != old.get(address)]
            try:
                # The probes may exceed the routes' MTU, but not the link's.
                link_mtu = await asyncio.to_thread(read_link_mtu, endpoints.values())
                if link_mtu is None:
                    continue
                await self._set_mtus(link_mtu, min(link_mtu, self.mtu))
                mtus |= await measure_path_mtus(self._monitor, addresses, link_mtu, clock)
                # The probes may have caused ICMP errors, from which the kernel has learned.
                link_mtu = await asyncio.to_thread(read_link_mtu, endpoints.values()) or link_mtu
                await self._set_mtus(link_mtu, compute_route_mtu(link_mtu, mtus.values()))
            except SkepError:
                self._env.on_damage()
            except Exception:
                log.exception("wireguard.mtu_not_measured")

    async def _set_mtus(self, link_mtu: int, route_mtu: int) -> None:
        if (link_mtu, route_mtu) == (self._link_mtu, self.mtu):
            return
        async with self._env.lock:
            if route_mtu != self.mtu:
                log.info("wireguard.mtu_changed", mtu=route_mtu)
            self._link_mtu, self.mtu = link_mtu, route_mtu
            self._learned_changed.set()
            self._env.on_change()
            await self._ensure_link()

    async def _save_paths(self) -> Never:
        while True:
            await self._learned_changed.wait()
            self._learned_changed.clear()
            learned = LearnedPaths(endpoints=self._table.list_last_endpoints(), mtu=self.mtu)
            try:
                if learned != self._learned:
                    await finish_in_thread(self._env.state_files.save_paths, learned)
                    self._learned = learned
            except OSError as error:
                log.warning("wireguard.paths_not_saved", error=str(error))
            await self._env.clock.sleep(_SAVE_PAUSE_S)


async def remove_device(
    link: WireGuardLink, firewall: Firewall, ruleset: HostRuleset, firewall_table: str
) -> None:
    """Remove the interface with its routes and rules, if they exist. Errors: Internal."""
    await finish_in_thread(link.remove)
    await firewall.close_interface(link.name)
    await ruleset.run(delete_table_script(get_table_name(firewall_table)))
